import { encodeFrame } from '../../../src/wire/native/frames/client-frame.ts';
import { MOVE, WORKER } from '../bare/method.ts';
import type { Shape } from './batches.ts';
import { templatesOf } from './batches.ts';
import { ID_DIGITS, settleFrame } from './bytes.ts';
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

/** Latency in milliseconds, from the time at which a task was due until its worker receives it. */
export interface Latencies {
  readonly count: number;
  readonly p50: number;
  readonly p90: number;
  readonly p99: number;
  readonly p999: number;
  readonly most: number;
}

/**
 * Publishes at a fixed rate, and completes every delivery. The clients are written in Go, because the garbage
 * collection pauses of a Node client would count as latency of the broker.
 */
export function openLoad(load: OpenLoad): Promise<Latencies> {
  const hello = { client: 'bench' };
  const attach = load.mailboxes.map((mailbox, index) => ({ attachment: index + 1, mailbox, window: WINDOW }));
  return inGo('open', {
    ...schedule(load),
    method: CONNECT.path,
    publisher: encodeFrame({ hello }),
    worker: encodeFrame({ hello, attach }),
    attachments: attach.length,
  });
}

/** Like {@link openLoad}, with the same bytes and schedule, against the bare server. */
export function bareOpenLoad(load: OpenLoad): Promise<Latencies> {
  return inGo('open', {
    ...schedule(load),
    method: MOVE.path,
    worker: WORKER,
    bareSettlement: settleFrame(load.batch),
  });
}

function schedule(load: OpenLoad): object {
  const { port, batch, tasksPerSecond, warmMs, measureMs, first } = load;
  const everyMs = (batch / tasksPerSecond) * 1000;
  return {
    address: `127.0.0.1:${port}`,
    templates: templatesOf(load),
    first,
    digits: ID_DIGITS,
    everyMs,
    batches: Math.ceil((warmMs + measureMs) / everyMs),
    warm: Math.ceil(warmMs / everyMs),
  };
}
