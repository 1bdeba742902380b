import { DEFAULT_POOL } from '../../../../src/core/placement/pools.ts';
import type { Delivery } from '../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { StepState, WaitKind } from '../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { Lease } from '../../../../src/wire/native/frames/lease.ts';
import type { ObservedWorker } from '../checkers/idle-worker-checker.ts';
import { DELIVERY, IdleWorkerChecker } from '../checkers/idle-worker-checker.ts';
import { InvariantViolation } from '../checkers/ledger.ts';
import type { SimClient } from '../fakes/sim-brokers.ts';
import { SimBrokers } from '../fakes/sim-brokers.ts';

const MAILBOX = 'type:agent';
export const MINUTE_MS = 60_000;
/** Of the recommended retry policy: the time of the first four tries, and the delay before the last one. */
export const [TRIES_MS, LAST_DELAY_MS] = [5000, 6000];

/** One delivery, with the ways to end it. */
export interface Run {
  readonly id: string;
  readonly type: string;
  readonly attempt: number;
  complete(): void;
  fail(retryable?: boolean): void;
  /** Fails so many tries of a step, and gives the task up until the next try. */
  failTries(count: number): void;
  /** Detaches, and releases the task without starting it. */
  leave(): void;
}

/** The base of simulations of one capability on healthy brokers. The workers decide how each run ends. */
export abstract class CapabilityWorld {
  protected readonly cluster: SimBrokers;
  protected readonly checker: IdleWorkerChecker;
  /** The types of the unfinished tasks, by id. The workers remove a task that they have failed for the last time. */
  protected readonly open = new Map<string, string>();
  private readonly trace: (line: string) => void;
  private readonly publisher: SimClient;
  private batches = 0;

  constructor(seed: number, plan: { brokers: number; partitions: number }, trace: (line: string) => void) {
    const cluster = (this.cluster = new SimBrokers(4, { seed, delivery: DELIVERY }));
    const start = cluster.clock.now();
    this.trace = (line) => trace(`${Math.round(cluster.clock.now() - start)} ${line}`);
    trace(JSON.stringify(plan));
    const [first] = cluster.start(...['a', 'b', 'c'].slice(0, plan.brokers));
    const rules = [{ pool: DEFAULT_POOL, taskTypes: '*', spread: plan.partitions }];
    if (plan.partitions > 1)
      first!.broker.cluster.place({ version: 0, defaultPool: DEFAULT_POOL, rules }, () => {});
    cluster.clock.advance(500);
    this.checker = new IdleWorkerChecker(cluster);
    this.publisher = this.connect();
  }

  protected publish(
    id: string,
    type: string,
    fields: { maxAttempts?: number; maxRunMs?: number } = {},
  ): void {
    this.open.set(id, type);
    this.checker.published(id, fields.maxAttempts ?? DELIVERY.maxAttempts);
    const task = { id, to: MAILBOX, type, noReply: true, ...fields };
    this.publisher.send({ publish: [{ batch: ++this.batches, tasks: [task] }] });
    this.cluster.clock.advance(0);
  }

  /** Runs until all tasks have ended, except the `long` ones, or until the time has passed. Returns the other tasks. */
  protected drain(limitMs: number): string[] {
    const { clock } = this.cluster;
    const left = (): string[] => [...this.open].filter(([, type]) => type !== 'long').map(([id]) => id);
    for (const since = clock.now(); left().length > 0 && clock.now() - since <= limitMs;) clock.advance(250);
    return left();
  }

  /** Like {@link drain}. @throws InvariantViolation */
  protected expectEnd(limitMs: number, fault: string): void {
    const left = this.drain(limitMs);
    if (left.length > 0) throw new InvariantViolation(`${left.length} tasks, such as ${left[0]}, ${fault}`);
  }

  protected attach(
    name: string,
    window: number,
    types: readonly string[],
    work: (run: Run) => void,
  ): ObservedWorker {
    const client = this.connect();
    const { clock, random } = this.cluster;
    const held = new Map<string, { readonly lease: Uint8Array; readonly timedOut: () => void }>();
    const nameOf = (lease: Uint8Array): string => Buffer.from(lease).toString('hex');
    let isAttached = true;
    const worker = { name, types, isFree: () => isAttached && held.size < window };

    const begin = ({ lease, task, attempt }: Delivery): void => {
      const { id, type } = task!;
      const parsed = new Lease();
      parsed.read(lease, 0, lease.length);
      const { shard } = parsed;
      const failed = (tries = 0): void => this.checker.failed(worker, shard, id, tries);
      const write = (number: number, fields: object): void =>
        client.send({ write: [{ batch: ++this.batches, writes: [{ lease, number, ...fields }] }] });
      const settle = (kind: string, value: object): void => {
        this.trace(`${name} has ${kind} ${id}`);
        held.delete(nameOf(lease));
        const settlements = [{ lease, verdict: { case: kind, value } }];
        client.send({ settle: [{ batch: ++this.batches, settlements }] });
      };
      const run: Run = {
        id,
        type,
        attempt,
        complete: () => {
          this.open.delete(id);
          this.checker.completed(worker, shard, id);
          settle('completed', {});
        },
        fail: (retryable = true) => {
          if (retryable) failed();
          settle('failed', { error: 'no GPU', retryable });
        },
        failTries: (count) => {
          const step = {
            id: '0'.repeat(16),
            name: 'infer',
            state: StepState.FAILED,
            error: { message: 'no GPU' },
          };
          const entries = [{ entry: { case: 'header', value: { replayVersion: 2 } } }];
          for (let number = 1; number <= count; number++)
            write(number, {
              steps: [{ ...step, retryAfterMs: LAST_DELAY_MS }],
              ...(number === 1 && { entries }),
            });
          clock.after(TRIES_MS, () => {
            failed(count);
            // A try with output is released, so that readers discard the output.
            if (random.chance(0.3)) return settle('released', { afterMs: LAST_DELAY_MS });
            const wait = { id: '1'.repeat(16), kind: WaitKind.RETRY, durationMs: LAST_DELAY_MS };
            write(count + 1, { entries: [{ entry: { case: 'openWait', value: wait } }] });
            settle('released', { suspension: { idle: { waits: [wait.id] } } });
          });
        },
        leave: () => {
          isAttached = false;
          client.send({ detach: [{ attachment: 1 }] });
          clock.after(1000, () => settle('released', {}));
        },
      };
      this.trace(`${name} gets attempt ${attempt} of ${id} from shard ${shard}`);
      held.set(nameOf(lease), { lease, timedOut: failed });
      this.checker.delivered(worker, shard);
      clock.after(1, () => work(run));
    };

    client.onFrame = ({ delivery, abort, listInFlight }) => {
      for (const { lease } of abort) {
        held.get(nameOf(lease))?.timedOut();
        held.delete(nameOf(lease));
      }
      delivery.forEach(begin);
      if (listInFlight)
        clock.soon(() =>
          client.send({ inFlight: { leases: Array.from(held.values(), ({ lease }) => lease) } }),
        );
    };
    this.checker.attached(worker);
    client.send({ attach: [{ attachment: 1, mailbox: MAILBOX, agent: name, window, types: [...types] }] });
    clock.advance(100);
    return worker;
  }

  private connect(): SimClient {
    const { brokers, random, clock } = this.cluster;
    const hello = { incarnation: 1, readsJournals: true, replayVersion: 2 };
    const client = brokers[random.below(brokers.length)]!.connect({ hello });
    const beat = (): void => {
      client.send({});
      clock.after(4000, beat);
    };
    this.cluster.until(() => client.welcome !== undefined);
    beat();
    return client;
  }
}
