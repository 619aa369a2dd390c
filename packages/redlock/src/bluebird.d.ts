// The part of bluebird that this package uses. This file is not published.

declare module 'bluebird' {
  interface Bluebird<T> extends Promise<T> {
    /** Also passes the outcome to `callback`, if that is a function. */
    nodeify(callback: unknown): this
    disposer(dispose: (value: T) => unknown): Bluebird.Disposer<T>
  }

  namespace Bluebird {
    function resolve<T>(value: PromiseLike<T>): Bluebird<T>
    class Disposer<_T> {}
  }

  export = Bluebird
}
