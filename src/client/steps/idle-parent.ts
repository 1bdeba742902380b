import { create } from '@bufbuild/protobuf';
import type { Timer } from '../../std/clock.ts';
import { Broker, GetTaskRequestSchema } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { IDLE_PREFIX } from '../../wire/native/streams/idle-position.ts';
import type { HandOver } from './journal/hand-overs.ts';
import type { Call } from './order/call.ts';
import type { RunParts } from './run-parts.ts';
import { FIRST_LOOKUP_ROUND_MS, MAX_LOOKUP_ROUND_MS } from './time-limits.ts';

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
  private readonly run: RunParts;
  private timer: Timer | undefined;
  private roundMs = FIRST_LOOKUP_ROUND_MS;
  private lookups = 0;
  private recordedKey = '';
  private isStopped = false;

  constructor(run: RunParts) {
    this.run = run;
  }

  /** Call when the broker has accepted a request. */
  start(): void {
    const mayHold = this.run.deps.onChange !== 'continue';
    this.roundMs = FIRST_LOOKUP_ROUND_MS;
    if (mayHold) this.schedule(1);
  }

  stop(): void {
    this.isStopped = true;
    this.timer?.cancel();
  }

  private schedule(pending: number): void {
    this.timer?.cancel();
    if (this.isStopped) return;
    const delayMs = Math.max(FIRST_LOOKUP_ROUND_MS, this.roundMs / pending);
    this.timer = this.run.deps.clock.after(delayMs, () => void this.check());
  }

  private async check(): Promise<void> {
    this.roundMs = Math.min(2 * this.roundMs, MAX_LOOKUP_ROUND_MS);
    const requests = this.awaiting()?.requests ?? [];
    if (requests.length > 0) await this.lookUp(requests[this.lookups++ % requests.length]!);
    this.schedule(requests.length || 1);
  }

  private async lookUp(request: Call): Promise<void> {
    const { deps, recorder } = this.run;
    const query = create(GetTaskRequestSchema, {
      mailbox: request.name,
      taskId: request.awaitedId!,
      explain: true,
    });
    // The next round repeats a failed lookup.
    const found = await deps.session.call(Broker.method.getTask, query, deps.callMs).catch(() => {});
    const awaiting = found?.wait?.handlerWaits ? this.awaiting() : undefined;
    if (!awaiting?.requests.includes(request)) return;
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
      // An open wait counts as idle. Example: a sleep races with a step that awaits a sub-task. That step keeps the
      // task from being suspended, so no suspension records the position.
      const accepted = [...scheduler.pending].filter((call) => call.awaitedId !== undefined);
      if (accepted.length + (inner?.size ?? 0) < scheduler.pending.size) return undefined;
      requests.push(...accepted.filter(({ method }) => method === 'request'));
      positions.push({
        id: IDLE_PREFIX + id,
        position: scheduler.order.handed,
        calls: scheduler.order.calls,
      });
    }
    const key = JSON.stringify(positions);
    return key === this.recordedKey ? undefined : { requests, positions, key };
  }
}
