/**
 * Lets several copies of the SDK act as one. A bundler may include the SDK once for each entry point, and a hot reload
 * evaluates it again. The copies may have different versions, so choose a new name when a shape changes.
 */

/** Makes `instanceof` true for the instances of every copy of a class, and restores the name that a minifier has changed. */
export function brand(type: abstract new (...args: never[]) => object, name: string): void {
  const symbol = Symbol.for(`agenthub.${name}`);
  Object.defineProperty(type, 'name', { value: name });
  Object.defineProperty(type.prototype, symbol, { value: true });
  Object.defineProperty(type, Symbol.hasInstance, {
    configurable: true,
    value(this: unknown, value: unknown): boolean {
      // A subclass inherits this method.
      if (this !== type) return Function.prototype[Symbol.hasInstance].call(this, value);
      return typeof value === 'object' && value !== null && symbol in value;
    },
  });
}

/** The state of a module that all copies have in common. The first copy creates it. */
export function shared<T extends object>(name: string, create: () => T): T {
  const symbol = Symbol.for(`agenthub.shared.${name}`);
  if (!(symbol in globalThis)) Object.defineProperty(globalThis, symbol, { value: create() });
  return Reflect.get(globalThis, symbol) as T;
}
