import { setTimeout as sleep } from 'node:timers/promises';
import { serveCalls } from '../../child.ts';
import type { LoadResult, Span } from '../../load/meter.ts';
import { Meter } from '../../load/meter.ts';
import { openAgentHub } from './agenthub.ts';
import { openBullMq } from './bullmq.ts';
import type { Client, ClientSpec, Completed } from './client.ts';
import { openJetStream } from './jetstream.ts';
import { openRabbitMq } from './rabbitmq.ts';

/** A closed loop of one publisher and one worker, in a process of their own. */
export interface LoadOptions extends Span {
  readonly port: number;
  readonly spec: ClientSpec;
  readonly payloadBytes: number;
  /** The maximum number of unfinished tasks. */
  readonly outstanding: number;
}

/** How many tasks to complete before the warm-up begins, because some workers need seconds to reach their rate. */
const COLD = 500;
/** How long the last tasks may take. */
const DRAIN_MS = 30_000;

function open(port: number, spec: ClientSpec, completed: Completed): Promise<Client> {
  switch (spec.client) {
    case 'agenthub':
      return openAgentHub(port, spec.batch, completed);
    case 'jetstream':
      return openJetStream(port, completed);
    case 'rabbitmq':
      return openRabbitMq(port, spec.queueType, completed);
    case 'bullmq':
      return openBullMq(port, completed);
  }
}

/** Measures how many tasks get through. @throws Error unless every task is acknowledged, and completed once. */
async function saturate({
  port,
  spec,
  payloadBytes,
  outstanding,
  ...span
}: LoadOptions): Promise<LoadResult> {
  const meter = new Meter(span);
  let [sent, acknowledged, completed] = [0, 0, 0];
  const client = await open(port, spec, (tasks) => {
    if (completed < COLD && completed + tasks >= COLD) meter.start();
    completed += tasks;
    meter.add(tasks);
    pump();
  });
  const acknowledge = (): void => void (acknowledged += client.batch);
  function pump(): void {
    while (!meter.over && sent - completed + client.batch <= outstanding) {
      const payloads = Array.from({ length: client.batch }, () => Buffer.allocUnsafe(payloadBytes).fill('x'));
      sent += client.batch;
      // A refusal ends this process, as an unhandled rejection.
      void client.publish(payloads).then(acknowledge);
    }
  }
  pump();
  const done = await meter.done;
  const until = Date.now() + DRAIN_MS;
  while (Math.min(acknowledged, completed) < sent && Date.now() < until) await sleep(20);
  if (acknowledged !== sent || completed !== sent)
    throw new Error(`of ${sent} tasks, ${acknowledged} were acknowledged and ${completed} completed`);
  await client.close();
  return done;
}

const calls = { saturate };

/** The functions that this process offers. */
export type CompareCalls = typeof calls;

serveCalls(calls);
