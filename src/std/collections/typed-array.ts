type TypedArray = Uint8Array | Uint16Array | Uint32Array | Float64Array;

/** Copies a typed array into a longer one of the same type. */
export function grown<T extends TypedArray>(array: T, length: number): T {
  const copy = new (array.constructor as new (length: number) => T)(length);
  copy.set(array);
  return copy;
}
