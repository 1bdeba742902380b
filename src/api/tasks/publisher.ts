import type { Caller } from '../../auth/access-control.ts';
import type { Permissions } from '../../auth/policy/permissions.ts';
import type { Broker } from '../../broker/broker.ts';
import type { Refused } from '../../broker/ingress/batch-ack.ts';
import { BatchAck } from '../../broker/ingress/batch-ack.ts';
import { durabilityOf, durabilityRefusal } from '../../broker/ingress/durability.ts';
import type { CallMetadata, PublishContext } from '../../broker/ingress/publish-context.ts';
import type { Durability } from '../../wire/gen/agenthub/v1/session_pb.ts';
import type { Ranges } from '../../wire/native/frames/client-frame.ts';
import { checkAddress } from '../../wire/native/tasks/task-scan.ts';
import type { Payloads } from '../payloads/payloads.ts';
import type { Quotas } from '../quotas/quotas.ts';
import type { TaskLookup } from './lookup.ts';
import { withOwnRequesterMark } from './own-requester-mark.ts';
import { checkScheduleKey } from './schedule-keys.ts';

/** Publishes batches for all front ends, with the caller's permissions, namespace and quotas. */
export class Publisher {
  private readonly broker: Pick<Broker, 'log' | 'advisor' | 'finder'>;
  private readonly quotas: Quotas;
  private readonly payloads: Pick<Payloads, 'claim'>;
  private readonly lookup: Pick<TaskLookup, 'checkScheduleChange'>;
  private readonly idCheck: IdCheck | undefined;

  constructor(
    broker: Pick<Broker, 'log' | 'advisor' | 'finder'>,
    quotas: Quotas,
    payloads: Pick<Payloads, 'claim'>,
    lookup: Pick<TaskLookup, 'checkScheduleChange'>,
    idCheck?: IdCheck,
  ) {
    this.broker = broker;
    this.quotas = quotas;
    this.payloads = payloads;
    this.lookup = lookup;
    this.idCheck = idCheck;
  }

  /**
   * Publishes a batch that arrived in a call of its own, when the fair queue gets to the caller's namespace.
   *
   * @throws HubError `precondition` if the log can't provide the durability that the batch requires.
   */
  publish(caller: Caller, batch: Batch, done: (outcome: PublishOutcome) => void): void {
    const refusal = durabilityRefusal(this.broker.log, batch.durability);
    if (refusal) throw refusal;
    const append = this.prepare(caller, caller.permissions, batch, NO_SESSION, done);
    this.quotas.fairQueue.run(this.quotas.namespaceOf(caller), batch.tasks.bytes, append);
  }

  /** Like {@link publish}, for tasks that the API has built and authorized. They may name any requester. */
  publishAuthorized(caller: Caller, batch: Batch, done: (outcome: PublishOutcome) => void): void {
    const append = this.prepare(caller, caller.permissions, batch, AUTHORIZED, done);
    this.quotas.fairQueue.run(this.quotas.namespaceOf(caller), batch.tasks.bytes, append);
  }

  /**
   * Publishes a batch of a session at once, because its frame has already passed the fair queue. A durability that the
   * log can't provide refuses each task, and does not end the session.
   */
  publishInSession(
    { caller, permissions }: { readonly caller: Caller; readonly permissions: Permissions },
    batch: Batch,
    session: SessionContext,
    done: (outcome: PublishOutcome) => void,
  ): void {
    const { log } = this.broker;
    const error = durabilityRefusal(log, batch.durability);
    if (!error) return this.prepare(caller, permissions, batch, session, done)();
    const refused = Array.from({ length: batch.tasks.count }, (_, index) => ({ index, error }));
    done({ durability: durabilityOf(log.durability), refused, details: undefined });
  }

  /** See `Client.namePartition`. */
  namePartition({ names }: Caller, mailbox: string, generatedId: string): string {
    // The shard map caches the name.
    checkAddress(mailbox, 'task.to');
    return this.broker.advisor.name(names.qualify(mailbox, 'task.to'), generatedId);
  }

  /** Charges the batch to the principal, and returns the function that passes the batch to the ingress. */
  private prepare(
    caller: Caller,
    permissions: Permissions,
    batch: Batch,
    {
      origin,
      reads,
      awaitsResult,
      traffic,
      suggestions,
      guard,
    }: SessionContext & Partial<Pick<PublishContext, 'guard'>>,
    respond: (outcome: PublishOutcome) => void,
  ): () => void {
    const { metadata } = batch;
    // A batch with a guard of its own may name requesters that the caller may not be.
    const isOwn = permissions.ownRequester !== '' && !guard;
    const { bytes, tasks } = isOwn ? withOwnRequesterMark(batch) : batch;
    const wrapped = isOwn ? this.idCheck?.wrap(caller, batch, origin !== '', respond) : undefined;
    const checked = wrapped?.checked ?? batch.checked;
    const done = wrapped?.done ?? respond;
    const { names } = caller;
    const reservation = this.quotas.reserveBytes(caller, tasks.bytes);
    let details: AckDetails | undefined;
    const ack = new BatchAck(tasks.count, ({ refused }) => {
      reservation.release();
      if (details?.duplicates && refused.length > 0)
        details.duplicates = withoutRefused(details.duplicates, refused);
      done({
        durability: durabilityOf(this.broker.log.durability),
        refused: refused.map(({ index, error }) => ({ index, error: names.error(error) })),
        details,
      });
    });
    const context: PublishContext = {
      namespace: names.namespace,
      guard: guard ?? caller.guard(permissions),
      requireParent: (resource) => caller.require({ verb: 'work', resource }, 'task.parent'),
      restrictions: permissions.limited
        ? {
            mayManage: (resource) => permissions.may({ verb: 'manage', resource }),
            checkScheduleChange: (schedule, checked) =>
              this.lookup.checkScheduleChange(schedule, caller, checked),
          }
        : undefined,
      isChosen: chosenIn(batch, origin !== ''),
      content: batch.content,
      idCheckOf: wrapped?.idCheckOf,
      checkScheduleKey: (schedule, keys, keyChecked) =>
        checkScheduleKey(this.broker.finder, schedule, keys, keyChecked),
      claimPayload: (ref, to, claimed) => this.payloads.claim(ref, to, caller, claimed),
      refusal: reservation.refusal,
      metadata,
      origin,
      reads,
      awaitsResult,
      traffic,
      suggestions,
      ack,
      assigned: (index, id) => ((details ??= {}).assigned ??= []).push({ index, id }),
      recipients: (index, count) => ((details ??= {}).recipients ??= []).push({ index, count }),
      duplicates: checked && {
        isChecked: (index) => checked.has(index),
        report: (index, isDuplicate) =>
          ((details ??= {})[isDuplicate ? 'duplicates' : 'created'] ??= []).push(index),
      },
    };
    return () => this.quotas.namespaceOf(caller).intake.publish(bytes, tasks, context);
  }
}

/** A session lists the ids that its caller has chosen, because the SDKs generate all others. */
function chosenIn(
  { checked, chosen, hasGeneratedIds }: Batch,
  isInSession: boolean,
): PublishContext['isChosen'] {
  if (!isInSession) return hasGeneratedIds ? undefined : () => true;
  if (!checked && !chosen) return undefined;
  return (index) => checked?.has(index) === true || chosen?.has(index) === true;
}

function withoutRefused(indexes: readonly number[], refused: readonly Refused[]): number[] {
  return [...new Set(indexes).difference(new Set(refused.map(({ index }) => index)))];
}

/** Checks the ids of a caller that has its own requester. */
export interface IdCheck {
  /** Returns the replacements for `batch.checked` and for `done`, and the checks for the ingress. */
  wrap(
    caller: Caller,
    batch: Batch,
    isInSession: boolean,
    done: (outcome: PublishOutcome) => void,
  ): Pick<PublishContext, 'idCheckOf'> & {
    readonly checked: ReadonlySet<number>;
    readonly done: (outcome: PublishOutcome) => void;
  };
}

/** Serialized `agenthub.v1.Task` messages that are published together. */
export interface Batch {
  readonly bytes: Uint8Array;
  /** The position of each task in `bytes`. */
  readonly tasks: Ranges;
  /** The minimum `agenthub.v1.Durability`; 0 accepts any. */
  readonly durability: number;
  /** The indexes of the tasks for which the publisher wants to know whether they are duplicates. */
  readonly checked?: ReadonlySet<number> | undefined;
  /** In a session: the indexes of the tasks whose ids the caller has chosen, besides those in `checked`. */
  readonly chosen?: ReadonlySet<number> | undefined;
  /** Outside a session: whether the broker has generated the ids that the tasks have. */
  readonly hasGeneratedIds?: boolean | undefined;
  /** See `PublishContext.content`. */
  readonly content?: Uint8Array | undefined;
  /** The headers of the call, which may carry a trace context. */
  readonly metadata?: CallMetadata | undefined;
}

/** The outcome of a {@link Batch}. All tasks that are not listed in `refused` are durable. */
export interface PublishOutcome {
  readonly durability: Durability;
  readonly refused: readonly Refused[];
  /** `undefined` if all of its lists would be empty. */
  readonly details: AckDetails | undefined;
}

/** The fields of a `PublishAck` that describe accepted tasks. */
interface AckDetails {
  assigned?: { index: number; id: string }[];
  recipients?: { index: number; count: number }[];
  duplicates?: number[];
  created?: number[];
}

/** What the ingress needs to know about the session that publishes. */
export type SessionContext = Pick<
  PublishContext,
  'origin' | 'reads' | 'awaitsResult' | 'traffic' | 'suggestions'
>;

const NO_SESSION: SessionContext = { origin: '' };
const AUTHORIZED = { ...NO_SESSION, guard: () => undefined };
