// An ordered collection for entries that come and go with each call.
//
// A `Set` would do, but under such churn V8 keeps its outgrown tables alive until the next full garbage collection, and
// with them every call that they once held.

/** The place of one value in a {@link LinkedList}. */
export interface Link<T> {
  readonly value: T
  previous: Link<T> | null
  next: Link<T> | null
}

export class LinkedList<T> {
  #first: Link<T> | null = null
  #last: Link<T> | null = null
  #size = 0

  get size(): number {
    return this.#size
  }

  get first(): Link<T> | null {
    return this.#first
  }

  push(value: T): Link<T> {
    const link: Link<T> = { value, previous: this.#last, next: null }
    if (this.#last === null) this.#first = link
    else this.#last.next = link

    this.#last = link
    this.#size += 1
    return link
  }

  has(link: Link<T>): boolean {
    return link.previous !== null || link === this.#first
  }

  /** Does nothing if the link has been deleted already. */
  delete(link: Link<T>): void {
    if (!this.has(link)) return

    const { previous, next } = link
    if (previous === null) this.#first = next
    else previous.next = next
    if (next === null) this.#last = previous
    else next.previous = previous

    link.previous = null
    link.next = null
    this.#size -= 1
  }

  /** Returns a copy, so that the caller may delete links while it goes through them. */
  links(): Link<T>[] {
    const links: Link<T>[] = []
    for (let link = this.#first; link !== null; link = link.next) links.push(link)
    return links
  }
}
