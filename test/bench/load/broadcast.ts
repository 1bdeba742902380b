import { settling } from './batches.ts';
import { BatchTemplate } from './bytes.ts';
import { FrameSession } from './stream.ts';

/** The agents that a {@link Broadcaster} attaches. */
export interface Recipients {
  readonly port: number;
  readonly sessions: number;
  readonly mailboxes: readonly string[];
}

/** Publishes broadcasts back to back, and hosts the agents that complete the copies. */
export class Broadcaster {
  private publisher!: FrameSession;
  private agents = 0;
  private published = 0;
  private isRunning = false;
  /** The copies of the current broadcast that have not arrived, and those whose completion is not acknowledged. */
  private undelivered = 0;
  private unsettled = 0;
  private lastCopyAt = 0;
  private ended = Promise.withResolvers<void>();

  /** Resolves when all agents are attached. */
  async attach({ port, sessions, mailboxes }: Recipients): Promise<void> {
    const settled = (count: number): void => {
      this.unsettled -= count;
      if (this.unsettled <= 0) this.ended.resolve();
    };
    const delivered = (): void => {
      if (--this.undelivered === 0) this.lastCopyAt = performance.now();
    };
    this.agents = mailboxes.length;
    this.publisher = new FrameSession(port, {});
    await this.publisher.open([]);
    const share = Math.ceil(mailboxes.length / sessions);
    for (let from = 0; from < mailboxes.length; from += share)
      await settling(port, settled, delivered).open(mailboxes.slice(from, from + share), 1);
  }

  /** Broadcasts until {@link stop}, and returns for each broadcast the milliseconds until its last copy arrived. */
  async run(): Promise<number[]> {
    const template = new BatchTemplate({ tasks: 1, taskBytes: 150, mailboxes: ['*'] });
    const times: number[] = [];
    for (this.isRunning = true; this.isRunning;) {
      this.undelivered = this.agents;
      this.unsettled = this.agents;
      this.ended = Promise.withResolvers();
      const from = performance.now();
      this.publisher.write(template.frame(++this.published, this.published));
      await this.ended.promise;
      if (this.undelivered !== 0)
        throw new Error(`${this.agents} agents got ${this.agents - this.undelivered} copies`);
      times.push(this.lastCopyAt - from);
    }
    return times;
  }

  stop(): void {
    this.isRunning = false;
  }
}
