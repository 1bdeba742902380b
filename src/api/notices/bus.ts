import type { Caller } from '../../auth/access-control.ts';
import type { Broker } from '../../broker/broker.ts';
import { callAll } from '../../broker/rpc/call-all.ts';
import { nothing } from '../../broker/rpc/method.ts';
import type { BrokerRpc } from '../../broker/rpc/broker-rpc.ts';
import type { Clock } from '../../std/clock.ts';
import type { Quotas } from '../quotas/quotas.ts';
import { checkSize } from '../quotas/size.ts';
import { requireReady } from '../sessions/readiness.ts';
import type { StreamSink, Translate } from '../sessions/subscription.ts';
import type { Subscriptions } from '../sessions/subscriptions.ts';
import type { Notice } from './audience.ts';
import { mayHear, sendingAction } from './audience.ts';
import { envelope } from './envelope.ts';
import { Multimap } from './multimap.ts';

const NO_FILTER: ReadonlySet<string> = new Set();
const COPY_TIMEOUT_MS = 2000;

/** Passes notices to the listeners on all brokers. A listener that is too slow misses some. */
export class NoticeBus {
  readonly #options: NoticeBusOptions;
  readonly #rpc: BrokerRpc<ScopedNotice, undefined>;
  /** Each listener is under its agent, and under '' for the notices to all. */
  readonly #listeners = new Multimap<(notice: Notice) => void>();

  constructor(options: NoticeBusOptions) {
    this.#options = options;
    this.#rpc = options.broker.router.defineBrokerRpc(
      { name: 'Notice', request: envelope<ScopedNotice>(), response: nothing },
      (notice, done) => {
        for (const listener of this.#listeners.get(notice.namespace, notice.to)) listener(notice);
        done(undefined, undefined);
      },
    );
  }

  /** See `NoticeClient.send`. */
  async send(notice: Notice, caller: Caller): Promise<void> {
    const { quotas, taskBytes } = this.#options;
    const action = sendingAction(notice, caller.currentPermissions(), caller.names);
    if (action) caller.require(action, 'routing');
    checkSize('event', notice.body, taskBytes);
    const reservation = quotas.reserveBytes(caller, notice.body.length);
    try {
      if (reservation.refusal) throw reservation.refusal();
      const refusal = notice.subject.kind === 'message' && quotas.namespaceOf(caller).takeToken();
      if (refusal) throw refusal;
      await callAll(this.#rpc, { namespace: caller.names.namespace, ...notice });
    } finally {
      reservation.release();
    }
  }

  /** See `NoticeClient.sendCopy`. */
  sendCopy(notice: Notice, { permissions, names }: Caller): void {
    const action = sendingAction(notice, permissions, names);
    if (action && !permissions.may(action)) return;
    this.#rpc.callEach({ namespace: names.namespace, ...notice }, COPY_TIMEOUT_MS, () => {});
  }

  /** See `NoticeClient.listen`. */
  listen({ name, agent, accepts, missed, copies }: ListenRequest, caller: Caller, sink: StreamSink): void {
    const { broker, subscriptions } = this.#options;
    const { names } = caller;
    const field = 'agent_id';
    requireReady(broker);
    const resource = names.qualify(copies?.mailbox ?? agent, field);
    const subscription = subscriptions.register({
      client: name,
      grant: { caller, action: { verb: 'read', resource }, field },
      hostsAgent: copies !== undefined,
      sink,
      closed: () => {
        for (const remove of removals) remove();
      },
    });
    const listener = (notice: Notice): void => {
      if (!mayHear(notice, caller.currentPermissions(), names) || !accepts(notice)) return;
      if (subscription.offer(notice.body)) return;
      broker.metrics.copiesDropped.add();
      missed?.(notice);
    };
    const removals = [agent, ''].map((to) => this.#listeners.add(names.namespace, to, listener));
    if (!copies) return;
    subscription.attach(
      resource,
      { agent: resource, types: copies.types, taskIds: NO_FILTER },
      copies.translate,
    );
  }
}

/** The dependencies of a {@link NoticeBus}. */
export interface NoticeBusOptions {
  readonly broker: Pick<Broker, 'router' | 'cluster' | 'metrics' | 'phase'>;
  readonly subscriptions: Subscriptions;
  readonly quotas: Quotas;
  readonly clock: Clock;
  /** The maximum size of a body, in bytes. */
  readonly taskBytes: number;
}

/** What a listener receives. */
export interface ListenRequest {
  /** The kind of stream, for display. */
  readonly name: string;
  readonly agent: string;
  /** Whether to write the body of a notice that the caller may hear. Must not throw. */
  readonly accepts: (notice: Notice) => boolean;
  /** Called for an accepted notice that was dropped, because the stream is behind. Must not throw. */
  readonly missed?: (notice: Notice) => void;
  /** A mailbox whose tasks the stream receives as well, without leases. */
  readonly copies?: {
    readonly mailbox: string;
    readonly types: ReadonlySet<string>;
    readonly translate: Translate;
  };
}

interface ScopedNotice extends Notice {
  readonly namespace: string;
}
