const NONE: ReadonlySet<never> = new Set();

/** Sets of values by namespace and name. */
export class Multimap<T> {
  readonly #sets = new Map<string, Set<T>>();

  get(namespace: string, name: string): ReadonlySet<T> {
    return this.#sets.get(keyOf(namespace, name)) ?? NONE;
  }

  /** Adds a value, and returns the function that removes it. */
  add(namespace: string, name: string, value: T): () => void {
    const key = keyOf(namespace, name);
    const values = this.#sets.get(key) ?? new Set();
    this.#sets.set(key, values.add(value));
    return () => {
      if (values.delete(value) && values.size === 0) this.#sets.delete(key);
    };
  }
}

function keyOf(namespace: string, name: string): string {
  return `${namespace}/${name}`;
}
