import type { ConnectOptions } from '../hub/connect.ts';
import { connectWith } from '../hub/connect.ts';
import { Contract } from '../contracts/contract.ts';
import { Hub } from '../hub/hub.ts';
import type { Mailbox } from '../tasks/mailboxes.ts';
import { nameOf } from '../tasks/mailboxes.ts';
import type { Handler, WorkOptions } from '../workers/worker.ts';
import type { Probe } from './probe.ts';
import { ProbedTransport } from './probed-transport.ts';
import { realClock } from './real-timers.ts';

/** Starts the workers of a program on a hub, such as `(hub) => hub.work('type:refund', refund)`. Called again after a crash. */
export type StartWorkers = (hub: Hub) => unknown;

/** The same workers, except that those of the mailbox begin their tasks with this version. */
export function withVersion(start: StartWorkers, mailbox: string, version: number): StartWorkers {
  return (hub) => {
    const work = hub.work.bind(hub);
    hub.work = (target: Mailbox | Contract, handler: Handler, options?: WorkOptions) => {
      const name = target instanceof Contract ? target.to : nameOf(target);
      return work(target as Mailbox, handler, name === mailbox ? { ...options, version } : options);
    };
    return start(hub);
  };
}

/** Runs the workers during a test, and restarts them after a crash. */
export class AppWorker implements AsyncDisposable {
  private readonly start: StartWorkers;
  private readonly connection: ConnectOptions;
  private readonly probe: Probe;
  private hub: Hub | undefined;
  private transport: ProbedTransport | undefined;

  constructor(start: StartWorkers, connection: ConnectOptions, probe: Probe) {
    this.start = start;
    this.connection = connection;
    this.probe = probe;
  }

  async keepRunning(): Promise<void> {
    if (this.transport?.hasCrashed === false) return;
    await this[Symbol.asyncDispose]();
    const crash = Promise.withResolvers<void>();
    this.hub = await connectWith(this.connection, (transport, options) => {
      this.transport = new ProbedTransport(transport, this.probe, crash.resolve);
      return new Hub(this.transport, {
        ...options,
        clock: realClock,
        skipsRetryDelays: true,
        observer: this.probe,
      });
    });
    // The first worker may crash while later ones still attach.
    await Promise.race([crash.promise, this.start(this.hub)]);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.hub?.close({ graceMs: 0 });
  }
}
