import type { Broker } from '../../broker/broker.ts';
import type { ConsumerSpec } from '../../broker/owner/queues/consumer.ts';
import type { Binding } from '../../broker/sessions/binding.ts';
import { createBinding } from '../../broker/sessions/binding.ts';
import type { LocalSession } from '../../broker/sessions/registry.ts';
import type { SharedWindow } from '../../core/lending/shared-window.ts';
import { bareName, checkQualified, isBroadcast } from '../../core/namespace.ts';
import { checkAgentId, MAX_NAME_BYTES } from '../../core/mailbox-name.ts';
import { HubError, limitReached } from '../../std/errors.ts';
import type { Attach } from '../../wire/gen/agenthub/v1/session_pb.ts';
import { BindingTable, FIRST_ASSIGNED_NUMBER } from './binding-table.ts';
import { DirectBindings } from './direct-bindings.ts';

/** Shared by all attachments without filters, which are nearly all of them. */
const NO_FILTER: ReadonlySet<string> = new Set();
const NO_BINDINGS: readonly Binding[] = [];
/** The maximum length of a type filter, which must fit into a message to another broker. */
const MAX_TYPES = 10_000;

/** Limits for the attachments of one session. */
export interface AttachmentLimits {
  readonly maxAttachments: number;
  readonly maxAgents: number;
  readonly maxWindow: number;
}

/** An attachment of the client. It has one binding for each partition of its mailbox. */
interface Attachment {
  readonly number: number;
  readonly mailbox: string;
  readonly spec: ConsumerSpec;
  window: number;
  /** The window that its bindings share, if it is a worker of several partitions. */
  shared: SharedWindow | undefined;
  bindings: Binding[];
  /** Bindings that no owner serves yet. */
  waiting: readonly Binding[];
  attached: (() => void) | undefined;
}

/** The attachments of a session, by the numbers that its client chose. */
export class Attachments {
  /** The further bindings of the attachments that receive results. */
  readonly direct: DirectBindings;
  private readonly broker: Broker;
  private readonly session: LocalSession;
  private readonly limits: AttachmentLimits;
  private readonly onNewAgent: () => void;
  private readonly attachments = new Map<number, Attachment>();
  private readonly bindings: BindingTable;
  /** The number of attachments for each agent that the session hosts. */
  private readonly hosted = new Map<string, number>();

  /** The callback runs before the session hosts another agent, and throws HubError if a quota forbids that. */
  constructor(broker: Broker, session: LocalSession, limits: AttachmentLimits, onNewAgent: () => void) {
    this.broker = broker;
    this.session = session;
    this.limits = limits;
    this.onNewAgent = onNewAgent;
    this.bindings = new BindingTable(broker, session);
    this.direct = new DirectBindings(broker, session, this.bindings);
  }

  /** The number of agents that the session hosts. */
  get agents(): number {
    return this.hosted.size;
  }

  /** The binding with this number, whether the client or the session assigned it. */
  get(number: number): Binding | undefined {
    return this.bindings.get(number);
  }

  /** The client's number for the attachment that a binding belongs to. */
  numberOf(binding: number): number {
    return this.bindings.numberOf(binding);
  }

  /** How many deliveries the client may hold in an attachment; `undefined` if there is no such attachment. */
  windowOf(number: number): number | undefined {
    const window = this.attachments.get(number)?.window;
    return window === undefined ? undefined : Math.min(window || Infinity, this.limits.maxWindow);
  }

  /** Gives each owner of a reply mailbox's attachment the smallest window, or the client's window again. */
  throttle(number: number, isThrottled: boolean): void {
    const attachment = this.attachments.get(number);
    if (!attachment) return;
    const window = isThrottled ? 1 : attachment.window;
    for (const binding of [...attachment.bindings, ...this.direct.of(attachment)])
      this.bindings.setWindow(binding, window);
  }

  /** A copy of the list of attachments, so that the caller may remove some while iterating. */
  all(): readonly Pick<Attachment, 'number' | 'mailbox' | 'spec' | 'attached'>[] {
    return [...this.attachments.values()];
  }

  values(): IterableIterator<Binding> {
    return this.bindings.values();
  }

  /** Whether the same attachment exists under this number, ignoring its window. */
  has({ attachment, mailbox, listener, consume, agent, types }: Attach): boolean {
    const known = this.attachments.get(attachment);
    return (
      known?.mailbox === mailbox &&
      known.spec.listener === listener &&
      known.spec.consumes === (listener && consume) &&
      known.spec.agent === (agent || mailbox) &&
      new Set(types).symmetricDifference(known.spec.types).size === 0
    );
  }

  /**
   * Adds an attachment, and calls `attached` once an owner serves it. An existing attachment only gets the new window,
   * because a window update may have been lost with a connection.
   *
   * @throws HubError `invalid` or `conflict`, naming the field, or `exhausted`, naming the limit.
   */
  add(attach: Attach, now: number, attached: () => void): void {
    const { attachment, mailbox } = attach;
    if (attachment === 0 || attachment >= FIRST_ASSIGNED_NUMBER)
      throw new HubError('invalid', 'attachment must be from 1 to 2147483647', { field: 'attachment' });
    const known = this.attachments.get(attachment);
    if (known && this.has(attach)) {
      this.resize(attachment, attach.window);
      if (known.waiting.length === 0) return attached();
      // Respond once, when the attachment is served, however often the client has repeated the request.
      known.attached = attached;
      return;
    }
    if (known) {
      throw new HubError(
        'conflict',
        `attachment ${attachment} is in use for ${known.mailbox}, and only its window can change; use another number`,
        { field: 'attachment' },
      );
    }
    const { maxAttachments, maxWindow } = this.limits;
    if (this.attachments.size >= maxAttachments) {
      this.broker.metrics.limits.of('limits.attachmentsPerSession').add();
      throw limitReached(
        'limits.attachmentsPerSession',
        `a session has at most ${maxAttachments} attachments; open another session`,
      );
    }
    checkQualified(mailbox, 'mailbox');
    if (isBroadcast(mailbox) || mailbox.startsWith('dead:') || mailbox.includes('#')) {
      throw new HubError('invalid', `mailbox must be an agent, type:… or reply:…, not ${mailbox}`, {
        field: 'mailbox',
      });
    }
    checkFilter(attach.types);
    if (attach.agent !== '') checkAgentId(bareName(attach.agent), 'agent');
    const agent = attach.agent === '' ? mailbox : attach.agent;
    this.host(agent);
    const spec: ConsumerSpec = {
      sink: this.session,
      number: attachment,
      listener: attach.listener,
      consumes: attach.listener && attach.consume,
      isInSession: attach.listener,
      types: attach.types.length === 0 ? NO_FILTER : new Set(attach.types),
      taskIds: NO_FILTER,
      agent,
      window: attach.window,
      maxWindow,
      attachedAt: now,
    };
    const { window } = attach;
    const created = {
      number: attachment,
      mailbox,
      spec,
      window,
      shared: undefined,
      bindings: [],
      waiting: NO_BINDINGS,
      attached,
    };
    this.attachments.set(attachment, created);
    this.direct.add(created);
    this.bind(created);
  }

  /** Records that an owner serves a binding. Calls the attachment's `attached` when all its bindings are served. */
  served(binding: Binding): void {
    const attachment = this.attachments.get(this.numberOf(binding.spec.number));
    if (!attachment || attachment.waiting.length === 0) return;
    const waiting = attachment.waiting.filter((other) => other !== binding);
    attachment.waiting = waiting.length === 0 ? NO_BINDINGS : waiting;
    if (waiting.length > 0) return;
    const { attached } = attachment;
    attachment.attached = undefined;
    attached?.();
  }

  /** Moves the bindings to the current shards of their mailboxes, after a placement change. */
  rebind(): void {
    for (const attachment of this.attachments.values()) this.bind(attachment);
  }

  /** Changes the window of an attachment, and delivers tasks for any new credit. */
  resize(number: number, window: number): void {
    const attachment = this.attachments.get(number);
    if (!attachment) return;
    attachment.window = window;
    const { shared, bindings } = attachment;
    shared?.resize(window);
    for (const binding of bindings) {
      binding.window = window;
      this.broker.binder.resize(binding, this.session.id);
    }
    for (const binding of this.direct.of(attachment)) this.bindings.setWindow(binding, window);
  }

  remove(number: number): void {
    const known = this.attachments.get(number);
    if (!known) return;
    this.attachments.delete(number);
    for (const binding of known.bindings) this.bindings.remove(binding);
    this.direct.remove(known);
    count(this.hosted, known.spec.agent, -1);
  }

  /** Removes all attachments. */
  clear(): void {
    this.bindings.clear();
    this.direct.clear();
    this.attachments.clear();
    this.hosted.clear();
  }

  /** Creates the bindings that the attachment needs under the current placement, and removes the obsolete ones. */
  private bind(attachment: Attachment): void {
    const { broker } = this;
    const { mailbox, bindings: former, spec } = attachment;
    const partitions = broker.shardMap.partitions(mailbox);
    const isShared = partitions.length > 1 && !spec.listener;
    const fits = (binding: Binding): boolean =>
      partitions.length === former.length &&
      partitions.includes(binding.mailbox) &&
      binding.shard === broker.shardOf(binding.mailbox);
    const kept = former.filter(fits);
    if (former.length > 0 && kept.length === partitions.length) return;
    for (const binding of former) if (!kept.includes(binding)) this.bindings.remove(binding);
    attachment.bindings = kept;
    const missing = partitions.filter((partition) => !kept.some((binding) => binding.mailbox === partition));
    attachment.shared = isShared
      ? (attachment.shared ?? broker.binder.createWindow(attachment.window, spec.maxWindow))
      : undefined;
    const fresh = missing.map((partition) => {
      const binding = createBinding(partition, broker.shardOf(partition), this.specOf(attachment));
      this.bindings.add(binding);
      return binding;
    });
    // Spreading into a new array reserves room for 17 elements, and nearly all attachments have a single binding.
    attachment.bindings = kept.length === 0 ? fresh : [...kept, ...fresh];
    attachment.waiting = attachment.waiting.filter((binding) => kept.includes(binding)).concat(fresh);
    for (const binding of fresh) broker.binder.attach(binding, this.session);
  }

  /** The spec for a new binding of an attachment. */
  private specOf({ spec, window, shared }: Attachment): ConsumerSpec {
    const number = this.bindings.get(spec.number) ? this.bindings.assignNumber(spec.number) : spec.number;
    if (shared) return { ...spec, number, window, lender: shared.addShare() };
    // Nearly all attachments have a single binding, which can use the same spec.
    const isSame = number === spec.number && window === spec.window;
    return isSame ? spec : { ...spec, number, window };
  }

  private host(agent: string): void {
    const isNew = !this.hosted.has(agent);
    if (isNew && this.hosted.size >= this.limits.maxAgents) {
      this.broker.metrics.limits.of('limits.agentsPerSession').add();
      throw limitReached(
        'limits.agentsPerSession',
        `a session hosts at most ${this.limits.maxAgents} agents; open another session`,
      );
    }
    if (isNew) this.onNewAgent();
    count(this.hosted, agent, 1);
  }
}

function checkFilter(types: readonly string[]): void {
  if (types.length <= MAX_TYPES && types.every((type) => Buffer.byteLength(type) <= MAX_NAME_BYTES)) return;
  const message = `types must be at most ${MAX_TYPES} names of at most ${MAX_NAME_BYTES} bytes`;
  throw new HubError('invalid', message, { field: 'types' });
}

/** Adds `by` to the count for that name. Names with a count of 0 are removed. */
function count(numbers: Map<string, number>, name: string, by: number): void {
  const now = (numbers.get(name) ?? 0) + by;
  if (now > 0) numbers.set(name, now);
  else numbers.delete(name);
}
