import type { Broker } from '../../broker/broker.ts';
import type { ConsumerSpec } from '../../broker/owner/queues/consumer.ts';
import type { Binding } from '../../broker/sessions/binding.ts';
import { createBinding } from '../../broker/sessions/binding.ts';
import type { LocalSession } from '../../broker/sessions/registry.ts';
import { replyMailbox } from '../../core/mailbox-name.ts';
import type { BindingTable } from './binding-table.ts';

/** The maximum number of direct bindings in a session. The results from further shards take the outbox. */
const MAX_BINDINGS = 256;
/** A direct binding is removed after this many heartbeat intervals without a task for its shard. That outlasts most model calls. */
const MAX_IDLE_INTERVALS = 40;

const REPLY = replyMailbox('');
const NO_BINDINGS: readonly Binding[] = [];

/** What direct bindings need to know of an attachment. */
export interface BoundAttachment {
  readonly number: number;
  readonly mailbox: string;
  readonly spec: ConsumerSpec;
  readonly window: number;
  /** The bindings to the shards of its mailbox. */
  readonly bindings: readonly Binding[];
}

/** An attachment that receives the results of an agent. */
interface Reader {
  readonly attachment: BoundAttachment;
  /** By shard. */
  direct: Map<number, { readonly binding: Binding; idleIntervals: number }> | undefined;
}

/**
 * Binds a session to its reply queue in each shard that it publishes to, so that the owner of a task can deliver the
 * result itself.
 */
export class DirectBindings {
  private readonly broker: Broker;
  private readonly session: LocalSession;
  private readonly table: BindingTable;
  /** By agent. */
  private readonly readers = new Map<string, readonly Reader[]>();
  private count = 0;

  constructor(broker: Broker, session: LocalSession, table: BindingTable) {
    this.broker = broker;
    this.session = session;
    this.table = table;
  }

  /** Whether the session receives the results of that agent. */
  reads(agent: string): boolean {
    return this.readers.size > 0 && this.readers.has(agent);
  }

  /** Call when the session publishes a task of the agent to the shard. */
  awaitResult(agent: string, shard: number): void {
    for (const reader of this.readers.get(agent) ?? []) {
      const direct = reader.direct?.get(shard);
      if (direct) direct.idleIntervals = 0;
      else if (shard !== reader.attachment.bindings[0]!.shard) this.bind(reader, agent, shard);
    }
  }

  /** Call once per heartbeat interval. Removes the idle bindings. */
  expire(): void {
    if (this.count === 0) return;
    for (const reader of [...this.readers.values()].flat()) {
      for (const direct of reader.direct?.values() ?? [])
        if (++direct.idleIntervals > MAX_IDLE_INTERVALS) this.unbind(reader, direct.binding);
    }
  }

  /** The direct bindings of an attachment. */
  of(attachment: BoundAttachment): readonly Binding[] {
    const direct = this.readerOf(attachment)?.direct;
    return direct ? Array.from(direct.values(), ({ binding }) => binding) : NO_BINDINGS;
  }

  /** Call for each new attachment. */
  add(attachment: BoundAttachment): void {
    const agent = agentOf(attachment);
    if (agent === undefined) return;
    this.readers.set(agent, (this.readers.get(agent) ?? []).concat({ attachment, direct: undefined }));
  }

  /** Forgets an attachment, and removes its direct bindings. */
  remove(attachment: BoundAttachment): void {
    const reader = this.readerOf(attachment);
    if (!reader) return;
    for (const binding of this.of(attachment)) this.unbind(reader, binding);
    const agent = agentOf(attachment)!;
    const others = this.readers.get(agent)!.filter((other) => other !== reader);
    if (others.length > 0) this.readers.set(agent, others);
    else this.readers.delete(agent);
  }

  /** Call when the table has been cleared. */
  clear(): void {
    this.readers.clear();
    this.count = 0;
  }

  private readerOf(attachment: BoundAttachment): Reader | undefined {
    const agent = agentOf(attachment);
    if (agent === undefined) return undefined;
    return this.readers.get(agent)?.find((reader) => reader.attachment === attachment);
  }

  private bind(reader: Reader, agent: string, shard: number): void {
    const { broker, session, table } = this;
    // A held task may be routed after its session has ended, and a resumed session has the same id.
    if (this.count === MAX_BINDINGS || broker.sessions.getLocal(session.id) !== session) return;
    const { attachment } = reader;
    const number = table.assignNumber(attachment.number);
    const spec = { ...attachment.spec, number, window: attachment.window };
    const binding = createBinding(replyMailbox(agent, session.id), shard, spec);
    (reader.direct ??= new Map()).set(shard, { binding, idleIntervals: 0 });
    this.count++;
    table.add(binding);
    broker.binder.attach(binding, session);
  }

  private unbind(reader: Reader, binding: Binding): void {
    reader.direct!.delete(binding.shard);
    if (reader.direct!.size === 0) reader.direct = undefined;
    this.count--;
    this.table.remove(binding);
  }
}

/** The agent whose results the attachment receives, if any. */
function agentOf({ mailbox, spec }: BoundAttachment): string | undefined {
  return mailbox.startsWith(REPLY) && !spec.listener ? mailbox.slice(REPLY.length) : undefined;
}
