import { create } from '@bufbuild/protobuf';
import type { Timer } from '../../std/clock.ts';
import { Broker, GetTaskRequestSchema } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { IDLE_PREFIX } from '../../wire/native/streams/idle-position.ts';
import { defaultsOf } from './handler-options.ts';
import type { HandOver } from './journal/hand-overs.ts';
import type { Call } from './order/call.ts';
import type { Run } from './run.ts';

/** The interval between the lookups of a run doubles, so that slow sub-tasks cost the broker few calls. */
const LOOKUP_MS = { first: 1_000, max: 30_000 };

/** A handler that only awaits sub-tasks and open waits. */
interface Awaiting {
  readonly requests: readonly Call[];
  /** That of the handler is last. */
  readonly positions: readonly HandOver[];
  /** Changes with each call and each outcome. */
  readonly key: string;
}

/**
 * Records the position of a parent whose sub-task waits for an answer or sleeps. Such a parent is not suspended, but a
 * deployment can change it just as well. A sub-task that is only slow does not count: its parent may request in any order.
 */
export class IdleParent {
  private readonly run: Run;
  private timer: Timer | undefined;
  private checks = 0;
  private recordedKey = '';
  private isStopped = false;

  constructor(run: Run) {
    this.run = run;
  }

  /** Call when the broker has accepted a request. */
  start(): void {
    const { deps } = this.run;
    const mayHold = (deps.onChange ?? defaultsOf(deps, true).onChange) !== 'continue';
    if (mayHold && this.timer === undefined) this.schedule();
  }

  stop(): void {
    this.isStopped = true;
    this.timer?.cancel();
  }

  private schedule(): void {
    if (this.isStopped) return;
    const delayMs = Math.min(LOOKUP_MS.first * 2 ** this.checks, LOOKUP_MS.max);
    this.timer = this.run.deps.clock.after(delayMs, () => void this.check().then(() => this.schedule()));
  }

  private async check(): Promise<void> {
    const { deps, recorder } = this.run;
    const [awaiting, turn] = [this.awaiting(), this.checks++];
    if (!awaiting?.requests.length || awaiting.key === this.recordedKey) return;
    const { name: mailbox, awaitedId } = awaiting.requests[turn % awaiting.requests.length]!;
    const query = create(GetTaskRequestSchema, { mailbox, taskId: awaitedId!, explain: true });
    // The next check repeats a failed lookup.
    const found = await deps.session.call(Broker.method.getTask, query, deps.callMs).catch(() => {});
    if (!found?.wait?.handlerWaits || this.awaiting()?.key !== awaiting.key) return;
    this.recordedKey = awaiting.key;
    recorder.begin();
    for (const value of awaiting.positions) recorder.add({ case: 'handOver', value });
  }

  /** Undefined if the handler does anything else, or has not passed the position that the journal has. */
  private awaiting(): Awaiting | undefined {
    const scopes = this.run.root.tree.reverse();
    if (this.isStopped || this.run.isSuspended || scopes.every(({ catchUp }) => catchUp?.isDone === false))
      return undefined;
    const requests: Call[] = [];
    const positions: HandOver[] = [];
    for (const { id, scheduler, inner, isClosed } of scopes) {
      if (isClosed || !scheduler?.pending.size || scheduler.order.hasOutcomes || scheduler.order.expected)
        return undefined;
      // Open waits count too: a step that awaits a sub-task keeps a deadline beside it from suspending the task.
      const accepted = [...scheduler.pending].filter((call) => call.awaitedId !== undefined);
      if (accepted.length + (inner?.size ?? 0) < scheduler.pending.size) return undefined;
      requests.push(...accepted.filter(({ method }) => method === 'request'));
      positions.push({
        id: IDLE_PREFIX + id,
        position: scheduler.order.handed,
        calls: scheduler.order.calls,
      });
    }
    return { requests, positions, key: JSON.stringify(positions) };
  }
}
