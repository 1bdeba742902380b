import { randomBytes } from 'node:crypto';
import { crc32 } from 'node:zlib';
import { connect } from '../../../src/client/index.ts';
import { silent } from '../../../src/std/logger.ts';

export const BACKLOG_MAILBOX = 'type:documents';
/** How many tasks are in flight while a backlog is published or drained. */
export const BACKLOG_WINDOW = 128;

const NOISE = randomBytes(2 ** 20);

/** A payload of `u32 CRC-32 of the rest | u32 number | random bytes`. */
export function numberedPayload(number: number, bytes: number): Buffer {
  const start = (number * 31) % (NOISE.length - bytes);
  const payload = Buffer.from(NOISE.subarray(start, start + bytes));
  payload.writeUInt32LE(number, 4);
  payload.writeUInt32LE(crc32(payload.subarray(4)));
  return payload;
}

/** The number of a {@link numberedPayload}, or -1 if its checksum is wrong. */
export function numberOf(bytes: Uint8Array): number {
  const payload = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  return payload.length >= 8 && payload.readUInt32LE() === crc32(payload.subarray(4))
    ? payload.readUInt32LE(4)
    : -1;
}

/** Calls `send` for the numbers in `[from, to)`, with {@link BACKLOG_WINDOW} calls in flight. */
export async function sendAll(
  from: number,
  to: number,
  send: (number: number) => Promise<unknown>,
): Promise<void> {
  let next = from;
  const sender = async (): Promise<void> => {
    while (next < to) await send(next++);
  };
  await Promise.all(Array.from({ length: BACKLOG_WINDOW }, sender));
}

/** Publishes the tasks with the numbers in `[from, to)`. */
export async function fillBacklog(address: string, from: number, to: number, bytes: number): Promise<void> {
  await using hub = await connect({ address, logger: silent });
  await sendAll(from, to, (number) =>
    hub.publish({ to: BACKLOG_MAILBOX, id: `${number}`, payload: numberedPayload(number, bytes) }),
  );
}

/** Completes that many different tasks, and returns the ids of those with a wrong payload. */
export async function drainBacklog(address: string, count: number): Promise<string[]> {
  await using hub = await connect({ address, logger: silent });
  const { promise, resolve } = Promise.withResolvers<string[]>();
  const seen = new Set<string>();
  const wrong: string[] = [];
  await hub.work(
    BACKLOG_MAILBOX,
    ({ id, payload }) => {
      if (`${numberOf(payload)}` !== id) wrong.push(id);
      if (seen.add(id).size === count) resolve(wrong);
    },
    { concurrency: BACKLOG_WINDOW, window: BACKLOG_WINDOW },
  );
  return await promise;
}
