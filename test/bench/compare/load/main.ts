import { setTimeout as sleep } from 'node:timers/promises';
import { build } from 'hdr-histogram-js';
import type { LedgerTotals } from '../../../../src/cli/bench/ledger.ts';
import { Ledger } from '../../../../src/cli/bench/ledger.ts';
import { readStamp, writeStamp } from '../../../../src/cli/bench/stamp.ts';
import { serveCalls } from '../../child.ts';
import type { LoadResult } from '../../load/meter.ts';
import { Meter } from '../../load/meter.ts';
import { openAgentHub } from './agenthub.ts';
import { openBare } from './bare.ts';
import { openBullMq } from './bullmq.ts';
import type { Client, ClientSpec, ClientEvents } from './client.ts';
import { openJetStream } from './jetstream.ts';
import { openRabbitMq } from './rabbitmq.ts';

/** Makes the load of a comparison in a process of its own, with one publisher and one worker. */

/** Options of a load. */
export interface LoadOptions {
  readonly spec: ClientSpec;
  readonly payloadBytes: number;
  /** The maximum number of unfinished tasks. */
  readonly outstanding: number;
  readonly warmMs: number;
  readonly measureMs: number;
}

/** Milliseconds from the time a task was due until its worker had it. */
export interface Delay {
  readonly p50: number;
  readonly p99: number;
}

function open(spec: ClientSpec, events: ClientEvents): Promise<Client> {
  switch (spec.client) {
    case 'agenthub':
      return openAgentHub(spec, events);
    case 'bare':
      return openBare(spec, events);
    case 'jetstream':
      return openJetStream(spec, events);
    case 'rabbitmq':
      return openRabbitMq(spec, events);
    case 'bullmq':
      return openBullMq(spec, events);
  }
}

/** How many tasks to complete before measuring begins, because some workers need seconds to reach their rate. */
const COLD = 500;

/** A closed loop: measures how many tasks get through while a fixed number of them is unfinished. */
async function saturate({ spec, payloadBytes, outstanding, ...span }: LoadOptions): Promise<LoadResult> {
  const meter = new Meter(span);
  let [sent, completed] = [0, 0];
  let warm = false;
  const client = await open(spec, {
    delivered() {},
    completed(tasks) {
      completed += tasks;
      if (!warm && completed >= COLD) {
        warm = true;
        meter.start();
      }
      meter.add(tasks);
      pump();
    },
  });
  function pump(): void {
    while (!meter.over && sent - completed + client.batch <= outstanding) {
      const payloads = Array.from({ length: client.batch }, () => Buffer.allocUnsafe(payloadBytes).fill('x'));
      sent += client.batch;
      void client.publish(payloads);
    }
  }
  pump();
  const done = await meter.done;
  for (const until = Date.now() + 5000; completed < sent && Date.now() < until;) await sleep(20);
  await client.close();
  return { ...done, all: completed };
}

/** An open loop: publishes tasks on schedule, regardless of the consumer. Uses batches unless `single` is set. */
async function paced(
  load: LoadOptions & { readonly perSecond: number; readonly single: boolean },
): Promise<Delay> {
  const { spec, payloadBytes, perSecond, single, warmMs, measureMs } = load;
  const delays = build({ numberOfSignificantValueDigits: 3 });
  let began = Infinity;
  let [sent, received] = [0, 0];
  const client = await open(spec, {
    delivered(payload) {
      const { dueMs } = readStamp(payload, 0);
      const now = performance.now();
      if (dueMs > 0 && dueMs >= began + warmMs && dueMs <= now) delays.recordValue((now - dueMs) * 1000);
    },
    completed(tasks) {
      received += tasks;
    },
  });
  const batch = single ? 1 : client.batch;
  while (sent < COLD) {
    sent += client.batch;
    void client.publish(Array.from({ length: client.batch }, () => Buffer.alloc(payloadBytes)));
  }
  for (const until = Date.now() + 10_000; received < sent && Date.now() < until;) await sleep(10);
  sent = received = 0;
  const every = 1000 / perSecond;
  const total = Math.floor((warmMs + measureMs) / every / batch) * batch;
  began = performance.now();
  while (sent < total) {
    // A batch is sent when its first task is due.
    while (sent < total && began + sent * every <= performance.now()) {
      const dueMs = began + sent * every;
      const payloads = Array.from({ length: batch }, () => {
        const payload = Buffer.allocUnsafe(payloadBytes).fill('x');
        writeStamp(payload, 0, sent++, dueMs);
        return payload;
      });
      void client.publish(payloads);
    }
    await sleep(1);
  }
  for (const until = Date.now() + 5000; received < sent && Date.now() < until;) await sleep(10);
  await client.close();
  if (delays.totalCount === 0) return { p50: NaN, p99: NaN };
  return { p50: delays.getValueAtPercentile(50) / 1000, p99: delays.getValueAtPercentile(99) / 1000 };
}

let ledger: Ledger | undefined;
let stopping = false;

/** Publishes until it is stopped, even while servers are down. Then waits for all accepted tasks. */
async function endure({ spec, payloadBytes, outstanding }: LoadOptions): Promise<LedgerTotals> {
  const taskLedger = new Ledger(1, 1, false);
  ledger = taskLedger;
  stopping = false;
  let deliveries = 0;
  const client = await open(spec, {
    delivered(payload) {
      deliveries++;
      taskLedger.deliver(0, readStamp(payload, 0).number, 0);
    },
    completed() {},
  });
  let sent = 0;
  const publishLoop = async (): Promise<void> => {
    while (!stopping) {
      const first = sent;
      const payloads = Array.from({ length: client.batch }, () => {
        const payload = Buffer.allocUnsafe(payloadBytes).fill('x');
        writeStamp(payload, 0, sent++, 0);
        return payload;
      });
      taskLedger.send(client.batch);
      const taken = await client.publish(payloads);
      taken.forEach((yes, index) =>
        yes ? taskLedger.accept(0, first + index) : taskLedger.markUndecided(0, first + index),
      );
      if (taken.includes(false)) await sleep(50);
    }
  };
  await Promise.all(Array.from({ length: Math.max(1, outstanding / client.batch) }, publishLoop));
  // Waits until no task has arrived for longer than any server needs to detect a lost worker.
  for (let [quiet, seen] = [0, -1]; quiet < 100 && (quiet < 10 || taskLedger.totals().lost > 0);) {
    await sleep(100);
    quiet = deliveries === seen ? quiet + 1 : 0;
    seen = deliveries;
  }
  await client.close();
  return taskLedger.totals();
}

const calls = {
  saturate,
  paced,
  endure,
  accepted: (): number => ledger?.accepted ?? 0,
  stop: (): void => {
    stopping = true;
  },
};

/** The functions that this process offers. */
export type CompareCalls = typeof calls;

// Client libraries may cause unhandled rejections when their server is killed.
process.on('unhandledRejection', () => {});
serveCalls(calls);
