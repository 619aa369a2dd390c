// The contract between `main.ts`, which parses the command line, and the commands that it runs.

/** The exit code of a command that ran to its end. Each command describes its own codes in `exitCodes`. */
export type ExitCode = 0 | 1 | 2

/** An option that takes a value, such as `--prefix TEXT`. */
export interface StringOptionSpec {
  type: 'string'
  short?: string
  /** Stands for the value in the help text. */
  placeholder: string
  description: string
}

/** An option without a value, such as `--json`. */
export interface BooleanOptionSpec {
  type: 'boolean'
  short?: string
  description: string
}

export type OptionSpec = StringOptionSpec | BooleanOptionSpec

/** One spec for each property of `Options`, of the kind that parses to the type of that property. */
export type OptionSpecs<Options> = {
  [Name in keyof Options]-?: NonNullable<Options[Name]> extends boolean ? BooleanOptionSpec : StringOptionSpec
}

/** The parsed values of the options that every command accepts. `main.ts` has their descriptions. */
export interface CommonOptions {
  /** The only option that may be repeated. Each value is a list of URLs. */
  nodes?: string | string[]
  prefix?: string
  sharded?: boolean
  user?: string
  ca?: string
  cert?: string
  key?: string
  help?: boolean
}

/**
 * A subcommand of `npx quorlock`, which its module exports as `command`.
 *
 * A command declares its arguments, options and exit codes as data. From these, `main.ts` builds the help text and
 * rejects wrong usage, so `run` is only called with known options and with the right number of positional arguments.
 *
 * `Options` holds the parsed values of the options that the command accepts in addition to the common ones.
 */
export interface Command<Options = Record<never, never>> {
  /** The positional arguments, in order. Optional ones come last. */
  positionals: { name: string; isOptional?: boolean }[]
  options: OptionSpecs<Options>
  /** What each exit code means, for the help text. */
  exitCodes: Partial<Record<ExitCode, string>>
  /** Runs the command and prints its result. */
  run(options: CommonOptions & Options, ...positionals: string[]): Promise<ExitCode>
}

export interface JsonOption {
  json?: boolean
}

export const JSON_OPTION: BooleanOptionSpec = { type: 'boolean', description: 'print one JSON object' }
