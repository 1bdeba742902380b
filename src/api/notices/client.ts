import type { Caller } from '../../auth/access-control.ts';
import type { StreamSink } from '../sessions/subscription.ts';
import type { Notice } from './audience.ts';
import type { ListenRequest, NoticeBusOptions } from './bus.ts';
import { NoticeBus } from './bus.ts';
import type { ReportHandler } from './holders.ts';
import { Holders } from './holders.ts';
import { RecentTasks } from './recent-tasks.ts';

/**
 * What one caller can send between brokers without the log, for a protocol that has broadcast events and names tasks by
 * id alone. Nothing here is stored.
 */
export class NoticeClient {
  readonly #services: NoticeServices;
  readonly #caller: Caller;

  constructor(services: NoticeServices, caller: Caller) {
    this.#services = services;
    this.#caller = caller;
  }

  /**
   * Passes a notice to its listeners. Resolves when all brokers that respond have it, so that a caller's notices keep
   * their order. Rejects with `permission` or `exhausted`.
   */
  send(notice: Notice): Promise<void> {
    return this.#mapErrors(() => this.#services.bus.send(notice, this.#caller));
  }

  /** Like {@link send}, for a notice about a task that was just published. Neither waits, fails nor uses a quota. */
  sendCopy(notice: Notice): void {
    this.#services.bus.sendCopy(notice, this.#caller);
  }

  /** Writes notices to `sink` until it closes. Rejects with `permission`, `exhausted` or `unavailable`. */
  listen(request: ListenRequest, sink: StreamSink): Promise<void> {
    return this.#mapErrors(() => this.#services.bus.listen(request, this.#caller, sink));
  }

  /** Handles the reports about tasks of a mailbox, until the returned function is called. Needs `work`. */
  hold(mailbox: string, handler: ReportHandler): Promise<() => void> {
    return this.#mapErrors(() => this.#services.holders.add(mailbox, handler, this.#caller));
  }

  /** Passes a report to whoever holds its task. Resolves with the holder's response, if there is one. Needs `work`. */
  report(mailbox: string, report: Buffer): Promise<Buffer | undefined> {
    return this.#mapErrors(() => this.#services.holders.report(mailbox, report, this.#caller));
  }

  /** Remembers the mailbox of a task for a while. */
  remember(taskId: string, mailbox: string): void {
    this.#services.recent.add(this.#caller.names.namespace, taskId, mailbox);
  }

  /** Claims a task id at this broker for a while. Returns the function that frees the id, or `undefined` if it is taken. */
  claim(taskId: string): (() => void) | undefined {
    return this.#services.recent.claim(this.#caller.names.namespace, taskId);
  }

  /** The mailboxes that any broker remembers for a task id. Use them only for lookups, which authorize the caller. */
  recall(taskId: string): Promise<string[]> {
    return this.#services.recent.find(this.#caller.names.namespace, taskId);
  }

  async #mapErrors<T>(run: () => T | Promise<T>): Promise<T> {
    try {
      return await run();
    } catch (error) {
      throw this.#caller.names.error(error);
    }
  }
}

/** What all notice clients of a broker share. */
export interface NoticeServices {
  readonly bus: NoticeBus;
  readonly holders: Holders;
  readonly recent: RecentTasks;
}

/** Creates the services, and registers their RPCs. */
export function noticeServices(options: NoticeBusOptions): NoticeServices {
  return {
    bus: new NoticeBus(options),
    holders: new Holders(options),
    recent: new RecentTasks(options.broker),
  };
}
