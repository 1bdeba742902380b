/** Makes `instanceof` true for the instances of every copy of a class, because a bundle may contain the SDK twice. */
export function brand(type: abstract new (...args: never[]) => object, name: string): void {
  const symbol = Symbol.for(`agenthub.${name}`);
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
