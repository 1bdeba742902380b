import { create } from '@bufbuild/protobuf';
import { status } from '@grpc/grpc-js';
import { leaseClaimOf } from '../../../../src/api/sessions/lease-claim.ts';
import type { HubError } from '../../../../src/std/errors.ts';
import { ReserveCostRequestSchema } from '../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import type { Refusal } from '../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { SlotChange } from '../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { StepSchema, StepState } from '../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { UNRESTRICTED_CALLER } from '../../brokers/api.ts';
import type { CostChecker, CostStep, CostTask, Handler } from '../checkers/cost-checker.ts';
import type { ClusterWorld } from '../worlds/cluster-world.ts';
import type { Job } from './client.ts';
import { SimClient } from './client.ts';
import { leaseBytes } from './frames.ts';

/** The longest time that the body of a step takes, in milliseconds. */
const BODY_MS = 50;
const RETRY_MS = 50;
/** Longer than a broker holds a call, in milliseconds. */
const CALL_TIMEOUT_MS = 4000;

type Next = () => void;

interface Write {
  readonly slot?: SlotChange;
  readonly step?: CostStep;
  readonly acknowledged: Next;
}

interface Run extends Handler {
  readonly lease: string;
  /** The first one is in flight. */
  readonly writes: Write[];
  number: number;
  wasRefused?: boolean;
}

/** A worker whose handlers run steps with estimates, wait for sub-tasks, and run more steps. It reports like the SDKs. */
export class CostWorker extends SimClient {
  private readonly cluster: ClusterWorld;
  private readonly checker: CostChecker;
  private readonly runs = new Map<string, Run>();

  constructor(name: string, mailboxes: readonly string[], world: ClusterWorld, checker: CostChecker) {
    const subscriptions = mailboxes.map((mailbox) => ({ mailbox, window: 50, types: [], listener: false }));
    const faults = { fails: 0, rejects: 0, releases: 0, stalls: 0 };
    super(name, { subscriptions, actMs: Infinity, workMs: 0, readsJournals: true, ...faults }, world);
    this.cluster = world;
    this.checker = checker;
  }

  protected override work(lease: string, job: Job): void {
    const task = this.checker.tasks.get(job.delivered.task!.id)!;
    const isRunning = (): boolean => this.held.get(lease) === job;
    const run: Run = {
      lease,
      task,
      isRunning,
      cost: task.ownCost,
      acknowledgedCost: 0,
      writes: [],
      number: 0,
    };
    job.timer = { cancel() {} };
    this.runs.set(lease, run);
    task.handlers.push(run);
    const finish = (): void => this.settle(lease, 'completed', '', 0, { cost: run.cost });
    this.runSteps(run, task.before, () => {
      if (run.wasRefused && task.raisedBudget && !task.isRaised)
        this.settle(lease, 'rejected', 'the budget is spent', 0, { cost: run.cost });
      else this.awaitChildren(run, () => this.runSteps(run, task.after, finish));
    });
  }

  protected override aborted(lease: string): void {
    if (this.held.has(lease)) this.settle(lease, 'released', '', 0, { cost: this.runs.get(lease)!.cost });
  }

  private later(run: Run, ms: number, next: Next): void {
    this.world.clock.after(ms, () => run.isRunning() && next());
  }

  /** Runs the steps concurrently. */
  private runSteps(run: Run, steps: readonly CostStep[], next: Next): void {
    let left = steps.length;
    const ended = (): void => {
      if (--left === 0) next();
    };
    if (left === 0) next();
    for (const step of steps) {
      this.reserve(run, step, (refusal) => {
        if (!refusal) return this.runBody(run, step, ended);
        this.checker.refused(run, step);
        run.wasRefused = true;
        ended();
      });
    }
  }

  private runBody(run: Run, step: CostStep, next: Next): void {
    const body = this.checker.started(run, step);
    this.later(run, this.world.random.float() * BODY_MS, () => {
      body.isOver = true;
      run.cost += step.cost;
      const acknowledged = (): void => {
        this.checker.paid(body);
        next();
      };
      this.enqueue(run, { step, acknowledged });
    });
  }

  private reserve(run: Run, step: CostStep, done: (refusal?: HubError) => void): void {
    const { brokers, random, clock } = this.cluster;
    const broker = brokers[random.below(brokers.length)];
    const again = (): void => this.reserve(run, step, done);
    let isOpen = true;
    const close = (next: Next, ms = 0): void => {
      if (isOpen) this.later(run, ms, next);
      isOpen = false;
    };
    clock.after(broker ? CALL_TIMEOUT_MS : RETRY_MS, () => close(again));
    if (!broker) return;
    const lease = { sessionId: this.sessionId, lease: leaseBytes(run.lease) };
    const mailbox = run.task.fields.to;
    const request = create(ReserveCostRequestSchema, { mailbox, lease, step: step.id, cost: step.estimate });
    broker.reservations.reserve(
      leaseClaimOf(broker, request, UNRESTRICTED_CALLER),
      request,
      (error, response) => {
        if (response?.reserved || error?.limit === 'task.budget') close(() => done(error));
        else close(again, error ? RETRY_MS : 0);
      },
    );
  }

  private awaitChildren(run: Run, next: Next): void {
    const { children } = run.task;
    if (children.length === 0) return next();
    const refused = new Set<CostTask>();
    const poll = (): void => {
      if (children.every((child) => child.hasEnded || refused.has(child)))
        this.enqueue(run, { slot: SlotChange.ACQUIRE, acknowledged: next });
      else this.later(run, RETRY_MS, poll);
    };
    const publish = (child: CostTask): void => {
      const { fields } = child;
      this.world.ledger.publishing(fields, fields.id);
      this.publishBatch([{ fields, nonce: fields.id }], (_index, refusal) => {
        if (refusal?.limit === 'task.budget') refused.add(child);
        else if (refusal) this.later(run, RETRY_MS, () => publish(child));
      });
    };
    children.forEach(publish);
    this.enqueue(run, { slot: SlotChange.RELEASE, acknowledged: poll });
  }

  private enqueue(run: Run, write: Write): void {
    if (run.writes.push(write) === 1) this.writeNext(run);
  }

  private writeNext(run: Run): void {
    const { lease, cost, writes } = run;
    const { slot, step, acknowledged } = writes[0]!;
    const steps = step ? [create(StepSchema, { id: step.id, name: 'call', state: StepState.SUCCEEDED })] : [];
    const journal = { chunks: [], parts: [], steps, cost };
    const write = {
      lease,
      number: ++run.number,
      chunks: [],
      state: undefined,
      journal,
      ...(slot && { slot }),
    };
    const answered = (refusal: Refusal | undefined): void => {
      if (refusal?.retryAfterMs)
        return this.later(run, refusal.retryAfterMs, () => this.write(write, answered));
      if (refusal?.code === Number(status.ABORTED)) return this.aborted(lease);
      if (refusal)
        return this.checker.fail(`a write of ${run.task.fields.id} is refused: ${refusal.message}`);
      run.acknowledgedCost = cost;
      writes.shift();
      if (!run.isRunning()) return;
      if (writes.length > 0) this.writeNext(run);
      acknowledged();
    };
    this.write(write, answered);
  }
}
