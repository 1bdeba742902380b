/** A time in Unix milliseconds, as messages carry it. The clock gives fractions, which a `uint64` can't have. */
export function milliseconds(time: number): bigint {
  return BigInt(Math.floor(time));
}
