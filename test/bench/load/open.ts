import { encodeFrame } from '../../../src/wire/native/frames/client-frame.ts';
import type { Shape } from './batches.ts';
import { templatesOf } from './batches.ts';
import { ID_DIGITS } from './bytes.ts';
import { inGo } from './go.ts';
import type { Span } from './meter.ts';
import { CONNECT, WINDOW } from './stream.ts';

/** Batches that are sent at fixed times, whether the broker keeps up or not. */
export interface OpenLoad extends Shape, Span {
  readonly port: number;
  readonly tasksPerSecond: number;
  /** The number of the first task. Numbers become ids, and so must not repeat at a broker. */
  readonly first: number;
}

/** Percentiles, in milliseconds. */
export interface Latencies {
  readonly p50: number;
  readonly p99: number;
}

/**
 * Publishes at a fixed rate, and completes every delivery. Returns the latency from the time at which a task was due
 * until its delivery. The clients are written in Go, because the garbage collection pauses of a Node client would
 * count as latency of the broker.
 */
export function openLoad(load: OpenLoad): Promise<Latencies> {
  const { port, mailboxes, batch, tasksPerSecond, warmMs, measureMs, first } = load;
  const hello = { client: 'bench' };
  const attach = mailboxes.map((mailbox, index) => ({ attachment: index + 1, mailbox, window: WINDOW }));
  const everyMs = (batch / tasksPerSecond) * 1000;
  return inGo('open', {
    address: `127.0.0.1:${port}`,
    method: CONNECT.path,
    publisher: encodeFrame({ hello }),
    worker: encodeFrame({ hello, attach }),
    attachments: attach.length,
    templates: templatesOf(load),
    first,
    digits: ID_DIGITS,
    everyMs,
    batches: Math.ceil((warmMs + measureMs) / everyMs),
    warm: Math.ceil(warmMs / everyMs),
  });
}
