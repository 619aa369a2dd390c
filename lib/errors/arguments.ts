import { describeType, describeValue } from '../format'

/** @returns {TypeError} for a wrong type */
export const invalidArgType = (name, wanted, given) =>
  argError(
    TypeError,
    'ERR_INVALID_ARG_TYPE',
    name,
    wanted,
    typeof given === 'string' ? describeType(given) : describeValue(given),
  )

/** @returns {TypeError} for the right type and a wrong value, which the error quotes */
export const invalidArgValue = (name, wanted, given) =>
  argError(TypeError, 'ERR_INVALID_ARG_VALUE', name, wanted, describeValue(given))

/** @returns {RangeError} for a number, length or count outside its limits */
export const outOfRange = (name, wanted, given) =>
  argError(RangeError, 'ERR_OUT_OF_RANGE', name, wanted, describeValue(given))

/** @returns {TypeError} for a value that is secret, or an address, which may contain a password. The error does not show it. */
export const invalidArgRedacted = (name, wanted) =>
  withCode(TypeError, 'ERR_INVALID_ARG_VALUE', `${name} must ${wanted}`)

/** Like these, with a text that describes the given value. */
export const argError = (Kind, code, name, wanted, given) =>
  withCode(Kind, code, `${name} must ${wanted}; got ${given}`)

const withCode = (Kind, code, message) => Object.assign(new Kind(message), { code })
