import { create } from '@bufbuild/protobuf';
import type { Timer } from '../../std/clock.ts';
import { Broker, GetTaskRequestSchema } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { RunParts } from './run-parts.ts';
import { FIRST_LOOKUP_ROUND_MS, MAX_LOOKUP_ROUND_MS } from './time-limits.ts';

/**
 * Begins the journal of a handler that has only started sub-tasks, once one of them waits for an answer or sleeps. Such a
 * parent is not suspended, because its effects may be outside steps, but a deployment can change it just as well.
 */
export class IdleParent {
  private readonly run: RunParts;
  private timer: Timer | undefined;
  private roundMs = FIRST_LOOKUP_ROUND_MS;
  private lookups = 0;
  private isStopped = false;

  constructor(run: RunParts) {
    this.run = run;
  }

  private get isNeeded(): boolean {
    const { recorder, isSuspended, deps } = this.run;
    return !this.isStopped && !recorder.hasBegun && !isSuspended && deps.onChange !== 'continue';
  }

  /** Call when the broker has accepted a request. */
  start(): void {
    this.roundMs = FIRST_LOOKUP_ROUND_MS;
    this.schedule(1);
  }

  stop(): void {
    this.isStopped = true;
    this.timer?.cancel();
  }

  private schedule(pending: number): void {
    this.timer?.cancel();
    const delayMs = Math.max(FIRST_LOOKUP_ROUND_MS, this.roundMs / pending);
    if (this.isNeeded) this.timer = this.run.deps.clock.after(delayMs, () => void this.check());
  }

  private async check(): Promise<void> {
    const { deps, recorder, root } = this.run;
    this.roundMs = Math.min(2 * this.roundMs, MAX_LOOKUP_ROUND_MS);
    const requests = [...root.scheduler!.pending].filter(({ awaitedId }) => awaitedId !== undefined);
    if (requests.length === 0 || !this.isNeeded) return;
    const { name: mailbox, awaitedId: taskId = '' } = requests[this.lookups++ % requests.length]!;
    const query = create(GetTaskRequestSchema, { mailbox, taskId, explain: true });
    // The next round repeats a failed lookup.
    const found = await deps.session.call(Broker.method.getTask, query, deps.callMs).catch(() => {});
    if (found?.wait?.handlerWaits && this.isNeeded) recorder.begin();
    this.schedule(requests.length);
  }
}
