import { sleep } from '../../../std/clock.ts';
import { systemClock } from '../../../std/system.ts';

/** Notes which tool calls have passed a point of a stream. */
export class CallWatch {
  /** The number of parts that have passed. */
  count = 0;
  private readonly calls = new Map<unknown, AbortController>();

  /** Call for each part, with the id if the part completes a tool call. */
  passed(toolCallId?: unknown): void {
    this.count++;
    if (toolCallId !== undefined) this.callOf(toolCallId).abort();
  }

  /** Waits for a call, or until no part has passed for a time, because a transform may drop the call. */
  async whenPassed(toolCallId: string, silenceMs: () => number): Promise<void> {
    const { signal } = this.callOf(toolCallId);
    for (let count = -1; count !== this.count && !signal.aborted;) {
      count = this.count;
      await sleep(systemClock, silenceMs(), signal);
    }
  }

  private callOf(toolCallId: unknown): AbortController {
    if (!this.calls.has(toolCallId)) this.calls.set(toolCallId, new AbortController());
    return this.calls.get(toolCallId)!;
  }
}
