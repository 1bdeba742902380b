import { namespaceOf } from '../../../core/namespace.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import type { Subscriptions } from '../../../core/shard/subscription.ts';
import { acceptsType } from '../../../core/shard/subscription.ts';
import type { Consumer } from './consumer.ts';

/**
 * The recipients of broadcasts in a shard: the agents with a worker or a consuming listener. They are indexed by
 * namespace, so that a broadcast costs time only for the agents of its own namespace.
 */
export class Audience {
  private readonly state: ShardState;
  private readonly subscriptions: Subscriptions<Consumer>;
  private readonly byNamespace = new Map<string, Agents>();

  constructor(state: ShardState, subscriptions: Subscriptions<Consumer>) {
    this.state = state;
    this.subscriptions = subscriptions;
  }

  /** Call after an attachment to the mailbox was added or removed, while the mailbox still exists. */
  update(mailbox: number): void {
    const { state, subscriptions, byNamespace } = this;
    const name = state.mailboxes.name(mailbox);
    if (name.startsWith('type:') || name.startsWith('reply:')) return;
    const namespace = namespaceOf(name);
    let agents = byNamespace.get(namespace);
    if (!agents) byNamespace.set(namespace, (agents = { byMailbox: new Map(), snapshot: undefined }));
    agents.snapshot = undefined;
    if (!subscriptions.isServed(mailbox)) agents.byMailbox.delete(mailbox);
    // A worker gets every type, because it may change its types later.
    else if (subscriptions.hasWorkers(mailbox) || !subscriptions.filtered(mailbox))
      agents.byMailbox.set(mailbox, name);
    else agents.byMailbox.set(mailbox, { name, listeners: subscriptions.consumingListeners(mailbox) });
    if (agents.byMailbox.size === 0) byNamespace.delete(namespace);
  }

  /** The maximum number of agents that a broadcast in the namespace reaches, whatever its type. */
  size(namespace: string): number {
    return this.byNamespace.get(namespace)?.byMailbox.size ?? 0;
  }

  /** The namespaces that have attached agents. */
  get namespaces(): Iterable<string> {
    return this.byNamespace.keys();
  }

  /** The agents of the namespace that are attached now. Later changes don't affect the list. */
  snapshot(namespace: string): readonly Recipient[] {
    const agents = this.byNamespace.get(namespace);
    return agents ? (agents.snapshot ??= [...agents.byMailbox.values()]) : [];
  }
}

/** The mailbox of an agent, with its consuming listeners if they accept only some types. */
export type Recipient = string | { readonly name: string; readonly listeners: readonly Consumer[] };

interface Agents {
  readonly byMailbox: Map<number, Recipient>;
  /** Shared by all broadcasts until the agents change. */
  snapshot: readonly Recipient[] | undefined;
}

/** The mailboxes of the recipients that accept this type. */
export function mailboxesFor(recipients: readonly Recipient[], type: string): string[] {
  const names: string[] = [];
  for (const recipient of recipients) {
    if (typeof recipient === 'string') names.push(recipient);
    else if (recipient.listeners.some((listener) => acceptsType(listener, type))) names.push(recipient.name);
  }
  return names;
}
