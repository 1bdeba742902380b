/** The size of a chunk: a few tokens of a model. */
export const CHUNK_BYTES = 32;

/** The mailbox of all streams. */
export const MAILBOX = 'type:chat';

/** The names of some streams: task ids, or keys in Redis. */
export function streamNames(prefix: string, count: number): string[] {
  return Array.from({ length: count }, (_, index) => `${prefix}-${index}`);
}

/** Microseconds on the monotonic clock, which all processes of a machine share. */
export function nowUs(): number {
  return Number(process.hrtime.bigint() / 1000n);
}

/** A chunk that consists of the digits of a number. */
export function chunkOf(value: number): string {
  return String(value).padStart(CHUNK_BYTES, '0');
}
