import { withTimeout } from '../../../std/timeout.ts';
import type { Clock, Timer } from '../../../std/clock.ts';
import type { CardTool } from './card-tool.ts';

/** Interval at which the registry is read, in milliseconds. */
const POLL_MS = 3000;
/** How long a client's first request may wait for the registry, in milliseconds. */
const FIRST_LIST_MS = 3000;

/** Polls the tools for cards. While they can't be read, the last list stays. */
export class ToolWatch implements Disposable {
  /** Resolves when the first attempt to read the tools has ended, or takes too long. */
  readonly ready: Promise<void>;
  private readonly load: () => Promise<readonly CardTool[]>;
  private readonly clock: Clock;
  private readonly listeners = new Set<(tools: readonly CardTool[]) => void>();
  private readonly firstAttempt = Promise.withResolvers<void>();
  private tools: readonly CardTool[] = [];
  private timer: Timer | undefined;
  private isStopped = false;

  constructor(load: () => Promise<readonly CardTool[]>, clock: Clock) {
    this.load = load;
    this.clock = clock;
    this.ready = withTimeout(clock, FIRST_LIST_MS, this.firstAttempt.promise);
    void this.poll();
  }

  /** Calls `listener` with the tools now and after each poll, until the returned function is called. */
  follow(listener: (tools: readonly CardTool[]) => void): () => void {
    listener(this.tools);
    this.listeners.add(listener);
    return () => void this.listeners.delete(listener);
  }

  [Symbol.dispose](): void {
    this.isStopped = true;
    this.timer?.cancel();
    this.firstAttempt.resolve();
  }

  private async poll(): Promise<void> {
    this.tools = await this.load().catch(() => this.tools);
    if (this.isStopped) return;
    this.firstAttempt.resolve();
    for (const listener of this.listeners) listener(this.tools);
    this.timer = this.clock.after(POLL_MS, () => void this.poll());
  }
}
