import { open } from 'node:fs/promises';
import { closeSync, fdatasyncSync, ftruncateSync, openSync, rmSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { SettleWriter } from '../../../src/wire/native/frames/client-batch.ts';
import { MOVE, WORKER } from '../bare/method.ts';
import { BatchTemplate } from './bytes.ts';
import type { Access, SessionEvents } from './stream.ts';
import { ByteStream, FrameSession } from './stream.ts';

/** A load of one task at a time. */
export interface PingLoad {
  readonly port: number;
  readonly taskBytes: number;
  readonly warm: number;
  readonly count: number;
  /** Ends the load early after this time, in milliseconds. Default: no limit. */
  readonly maxMs?: number;
  /** The mailbox of the tasks. Default: `planner`. */
  readonly mailbox?: string;
  /** The number of the first task. Numbers become ids, and so must not repeat at a broker. Default: 0. */
  readonly first?: number;
  /** The credentials of both sessions. Default: none. */
  readonly access?: Access | undefined;
}

/** Returns the milliseconds from writing each task until its worker, in the same process, receives it. */
export async function pingLoad({
  port,
  taskBytes,
  warm,
  count,
  maxMs = Infinity,
  mailbox = 'planner',
  first = 0,
  access,
}: PingLoad): Promise<number[]> {
  const template = new BatchTemplate({ tasks: 1, taskBytes, mailboxes: [mailbox], requester: '' });
  const writer = new SettleWriter();
  const samples: number[] = [];
  const { promise, resolve } = Promise.withResolvers<void>();
  let sent = 0;
  let at = 0;
  const next = (): void => {
    if (sent === warm + count || (samples.length > 0 && performance.now() > deadline)) return resolve();
    const frame = template.frame(++sent, first + sent);
    at = performance.now();
    publisher.write(frame);
  };
  let settles = 0;
  const events: SessionEvents = {
    delivery({ bytes, leaseStart }) {
      if (sent > warm) samples.push(performance.now() - at);
      writer.open(++settles);
      writer.completed(bytes, leaseStart, undefined);
      worker.write(writer.take());
    },
    settled: next,
  };
  const worker = new FrameSession(port, events, access);
  const publisher = new FrameSession(port, {}, access);
  await worker.open([mailbox]);
  await publisher.open([]);
  const deadline = performance.now() + maxMs;
  next();
  await promise;
  worker.close();
  publisher.close();
  return samples;
}

/** Like {@link pingLoad}, through the bare server, which answers a frame on one stream with a frame on the other. */
export async function barePingLoad({ port, taskBytes, warm, count }: PingLoad): Promise<number[]> {
  const frame = Buffer.alloc(taskBytes, 1);
  const samples: number[] = [];
  const { promise, resolve } = Promise.withResolvers<void>();
  let sent = 0;
  let at = 0;
  const next = (): void => {
    if (sent++ === warm + count) return resolve();
    at = performance.now();
    publisher.write(frame);
  };
  const worker = new ByteStream(port, MOVE, () => {
    if (sent > warm) samples.push(performance.now() - at);
    setImmediate(next);
  });
  const publisher = new ByteStream(port, MOVE, () => {});
  worker.write(WORKER);
  await new Promise((wait) => setTimeout(wait, 200));
  next();
  await promise;
  worker.close();
  publisher.close();
  return samples;
}

/** The file is preallocated, like a log segment. */
const SEGMENT_BYTES = 64 * 1024 * 1024;

/** A load of one write and flush at a time. */
export interface FlushLoad {
  readonly folder: string;
  readonly bytes: number;
  readonly count: number;
}

/**
 * Milliseconds that each write with `fdatasync` in `folder` takes. `blocking` is the time of the device and the file
 * system; `pooled` goes through Node's thread pool.
 */
export async function flushLoad({
  folder,
  bytes,
  count,
}: FlushLoad): Promise<{ blocking: number[]; pooled: number[] }> {
  const path = join(folder, 'flush.bin');
  const block = Buffer.alloc(bytes, 'x');
  const fd = openSync(path, 'w');
  ftruncateSync(fd, SEGMENT_BYTES);
  fdatasyncSync(fd);
  const blocking: number[] = [];
  for (let index = 0; index < count; index++) {
    const at = performance.now();
    writeSync(fd, block, 0, bytes, (index * bytes) % SEGMENT_BYTES);
    fdatasyncSync(fd);
    blocking.push(performance.now() - at);
  }
  closeSync(fd);
  const file = await open(path, 'r+');
  const pooled: number[] = [];
  for (let index = 0; index < count; index++) {
    const at = performance.now();
    await file.write(block, 0, bytes, ((count + index) * bytes) % SEGMENT_BYTES);
    await file.datasync();
    pooled.push(performance.now() - at);
  }
  await file.close();
  rmSync(path);
  return { blocking, pooled };
}
