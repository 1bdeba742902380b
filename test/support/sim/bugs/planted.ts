type Method = (...args: never[]) => unknown;

/** Restores a class. */
export type Remove = () => void;

/**
 * Plants a bug: replaces a method or getter of a class by a function that gets the object, the original and the
 * arguments. The code in `src` does not know about it.
 */
export function replace<Self, Args extends unknown[] = unknown[]>(
  type: { readonly prototype: object },
  name: string,
  instead: (self: Self, original: (...args: unknown[]) => unknown, args: Args) => unknown,
): Remove {
  const { prototype } = type;
  const before = Object.getOwnPropertyDescriptor(prototype, name);
  if (!before) throw new Error(`the class has no member ${name}; update the planted bug`);
  const method = (before.get ?? before.value) as Method;
  const planted = function (this: Self, ...args: Args): unknown {
    return instead(this, (...given) => method.apply(this, given as never[]), args);
  };
  const after = before.get ? { ...before, get: planted } : { ...before, value: planted };
  Object.defineProperty(prototype, name, after);
  return () => {
    Object.defineProperty(prototype, name, before);
  };
}

/** Combines several {@link Remove} functions. */
export function together(...removes: readonly Remove[]): Remove {
  return () => removes.forEach((remove) => remove());
}
