import type { Broker } from '../../broker/broker.ts';
import { BatchAck } from '../../broker/ingress/batch-ack.ts';
import { ChurnMap } from '../../std/collections/churn-map.ts';
import type { Clock } from '../../std/clock.ts';
import type { Ranges } from '../../wire/native/client-frame.ts';
import type { SessionAuth } from './session-auth.ts';
import { durabilityOf, durabilityRefusal } from '../tasks/durability.ts';
import { refusalOf } from '../../obs/internal-errors.ts';
import type { FrameSender, Transport } from './frame-sender.ts';
import type { PrincipalQuotas } from '../quotas/principal-quotas.ts';
import { PublishReport } from '../tasks/publish-report.ts';
import type { NamespaceQuota } from '../quotas/namespace-quotas.ts';
import type { Traffic } from './traffic.ts';

/** The dependencies of {@link SessionPublishes}. */
export interface SessionPublishesOptions {
  readonly session: string;
  readonly clock: Clock;
  readonly broker: Broker;
  readonly tenant: NamespaceQuota;
  readonly principals: PrincipalQuotas | undefined;
  readonly clearance: SessionAuth;
  /** Whether the session receives the results of that agent. */
  readonly reads: (agent: string) => boolean;
  readonly outbound: FrameSender;
  readonly traffic: Traffic;
}

/** An unacknowledged batch. */
interface Waiting {
  /** The connection on which it was last sent. */
  saidOn: Transport | undefined;
  /** How many came before it. */
  readonly place: number;
}

/** Publishes the batches of a session, and acknowledges them. */
export class SessionPublishes {
  private readonly options: SessionPublishesOptions;
  /** Unacknowledged batches, in the order in which they came. */
  private readonly waiting = new ChurnMap<number, Waiting>();
  private taken = 0;
  /** What has to wait for the batches before this place. */
  private readonly followers: { readonly place: number; readonly act: () => void }[] = [];
  /** Stands for the number of the last batch that came without one. */
  private unnumbered = 0;

  constructor(options: SessionPublishesOptions) {
    this.options = options;
  }

  /** Whether there are any. */
  get pending(): boolean {
    return this.waiting.size > 0;
  }

  /** Calls `act` when everything that has come before is stored or refused. */
  after(act: () => void): void {
    this.followers.push({ place: this.taken, act });
    this.follow();
  }

  private follow(): void {
    if (this.followers.length === 0) return;
    const [first] = this.waiting.values();
    const place = first?.place ?? this.taken;
    // In the next turn, as an owner reads a record just after it was acknowledged.
    while (this.followers.length > 0 && this.followers[0]!.place <= place)
      this.options.clock.soon(this.followers.shift()!.act);
  }

  /** Publishes the serialized tasks in `bytes`. The batch is acknowledged when all of them are durable or refused. */
  take(
    batch: number,
    durability: number,
    bytes: Uint8Array,
    tasks: Ranges,
    checked?: ReadonlySet<number>,
  ): void {
    const { session, broker, tenant, principals, clearance, reads, outbound, traffic } = this.options;
    // Some clients number nothing, so two batches with the number 0 are not the same.
    const key = batch === 0 ? --this.unnumbered : batch;
    const said = this.waiting.get(key);
    if (said) {
      // The pending ack will answer this copy, too.
      said.saidOn = outbound.transport;
      return;
    }
    const pending: Waiting = { saidOn: outbound.transport, place: this.taken++ };
    this.waiting.set(key, pending);
    const level = durabilityOf(broker.log.durability);
    const report = new PublishReport(checked);
    const held = principals?.hold(clearance.caller, tasks.bytes);
    const ticket = new BatchAck(tasks.count, ({ refused }) => {
      held?.release();
      this.waiting.delete(key);
      this.follow();
      // The client has reconnected and will send the batch again, which may go better then.
      if (pending.saidOn !== outbound.transport) return;
      if (refused.length === 0 && report.fields === undefined) return outbound.published(batch, level);
      const refusals = refused.map(({ index, error }) => refusalOf(index, error));
      const ack = { batch: BigInt(batch), durability: level, refused: refusals, ...report.fields };
      outbound.say({ publishAck: [ack] });
    });
    const refusal = durabilityRefusal(broker.log, durability);
    if (refusal) {
      for (let index = 0; index < tasks.count; index++) ticket.refuse(index, refusal);
      return;
    }
    tenant.intake.publish(bytes, tasks, {
      origin: session,
      reads,
      guard: clearance.caller.guard(clearance.permissions),
      refusal: held?.refusal,
      ticket,
      traffic,
      ...report.callbacks,
    });
  }
}
