import { FaultProxy } from '../../../src/cli/bench/fault-proxy.ts';
import type { Hub } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';

/** The agents of a {@link Fleet}. */
export interface Agents {
  readonly port: number;
  /** The mailbox of each. */
  readonly mailboxes: readonly string[];
}

/** Many agents in one SDK session. Each agent holds one task until the fleet is closed. */
export class Fleet {
  private readonly finished = Promise.withResolvers<void>();
  private readonly busy = Promise.withResolvers<void>();
  private back = Promise.withResolvers<void>();
  private proxy!: FaultProxy;
  private hub!: Hub;
  /** The number of tasks that the broker aborted. */
  aborted = 0;

  /** Resolves when all are attached. */
  async start({ port, mailboxes }: Agents): Promise<void> {
    this.proxy = await FaultProxy.start('127.0.0.1', port);
    this.hub = await connect({
      address: this.proxy.address,
      logger: false,
      onStateChange: (state) => state === 'connected' && this.back.resolve(),
    });
    let idle = mailboxes.length;
    const attached = mailboxes.map((mailbox, index) =>
      this.hub.work(
        mailbox,
        (_task, { signal }) => {
          signal.addEventListener('abort', () => this.aborted++);
          if (--idle === 0) this.busy.resolve();
          return this.finished.promise;
        },
        { window: 1, agent: `agent-${index}` },
      ),
    );
    await Promise.all(attached);
  }

  /** Resolves when each has a task. */
  whenBusy(): Promise<void> {
    return this.busy.promise;
  }

  /** Breaks the connection, and resolves when the session has resumed. */
  async interrupt(): Promise<void> {
    this.back = Promise.withResolvers();
    this.proxy.break();
    await this.back.promise;
    await this.roundTrip();
  }

  /** Resolves when the broker has processed everything sent so far. */
  async roundTrip(): Promise<void> {
    await this.hub.publish({ to: 'nobody', payload: '' });
  }

  /** Closes the session. The agents complete or release their tasks. */
  async close(how: 'complete' | 'hand back'): Promise<void> {
    if (how === 'complete') this.finished.resolve();
    await this.hub.close(how === 'complete' ? {} : { graceMs: 0 });
    this.proxy.close();
  }
}
