/** Converts Unix milliseconds for a `uint64` field. The clock returns fractions. */
export function milliseconds(time: number): bigint {
  return BigInt(Math.floor(time));
}
