import { BROADCAST, checkMailbox, deadMailbox, replyMailbox, capabilityMailbox } from './mailbox-name.ts';

/*
 * A namespace is a part of a cluster whose agents, capabilities and tasks are invisible to the rest. Internally,
 * every name is qualified with its namespace:
 *
 * | unqualified       | qualified              |
 * | ----------------- | ---------------------- |
 * | `planner@eu-west` | `acme␟planner@eu-west` |
 * | `type:ocr`        | `type:acme␟ocr`        |
 * | `reply:planner#7` | `reply:acme␟planner#7` |
 * | `dead:type:ocr`   | `dead:type:acme␟ocr`   |
 * | `*`               | `acme␟*`               |
 *
 * Names in the default namespace are the same on both sides. The separator is a control character, which names chosen
 * by users can't contain, so no such name can be mistaken for one in another namespace.
 */

/** Separates a namespace from a name: the ASCII unit separator. */
export const NAMESPACE_MARK = '\u001f';

/** The namespace of every name that has no explicit one. */
export const DEFAULT_NAMESPACE = '';

/** The default namespace as users write it. */
export const DEFAULT_NAMESPACE_NAME = 'default';

const NAMESPACE = /^[a-z0-9]([-a-z0-9_.]{0,61}[a-z0-9])?$/;

/** Describes a valid namespace, for error messages. */
export const NAMESPACE_ADVICE =
  'a namespace has 1 to 63 lower-case letters, digits and inner "-", "_" and ".", and is not "default" or "other"';

/**
 * Whether `text` is a valid name for a namespace other than the default one. `default` and `other` are reserved. Any
 * other name of a Kubernetes namespace is valid.
 */
export function isNamespace(text: string): boolean {
  return NAMESPACE.test(text) && text !== DEFAULT_NAMESPACE_NAME && text !== 'other';
}

/** The namespace that users write as `name`. */
export function namespaceNamed(name: string): string {
  return name === DEFAULT_NAMESPACE_NAME ? DEFAULT_NAMESPACE : name;
}

/** The name that users write for a namespace. */
export function nameOfNamespace(namespace: string): string {
  return namespace === DEFAULT_NAMESPACE ? DEFAULT_NAMESPACE_NAME : namespace;
}

/** Adds the namespace to the name of a mailbox or an agent. `name` must be unqualified. */
export function qualified(namespace: string, name: string): string {
  if (namespace === DEFAULT_NAMESPACE) return name;
  const start = prefixEnd(name);
  return name.slice(0, start) + namespace + NAMESPACE_MARK + name.slice(start);
}

/** The namespace of a qualified name. */
export function namespaceOf(name: string): string {
  const mark = name.indexOf(NAMESPACE_MARK);
  return mark < 0 ? DEFAULT_NAMESPACE : name.slice(namespaceStart(name, mark), mark);
}

/** The name without its namespace. */
export function bareName(name: string): string {
  const mark = name.indexOf(NAMESPACE_MARK);
  return mark < 0 ? name : name.slice(0, namespaceStart(name, mark)) + name.slice(mark + 1);
}

/** Whether a qualified name belongs to the namespace. */
export function isIn(namespace: string, name: string): boolean {
  if (namespace === DEFAULT_NAMESPACE) return !name.includes(NAMESPACE_MARK);
  return namespaceOf(name) === namespace;
}

/** The broadcast mailbox of the namespace that `name` belongs to. */
export function broadcastMailboxFor(name: string): string {
  return name.includes(NAMESPACE_MARK) ? qualified(namespaceOf(name), BROADCAST) : BROADCAST;
}

/** Whether a qualified name is the broadcast mailbox of its namespace. */
export function isBroadcast(name: string): boolean {
  return name === BROADCAST || (name.endsWith(NAMESPACE_MARK + BROADCAST) && bareName(name) === BROADCAST);
}

/** Like `checkMailbox`, but for a qualified name. */
export function checkQualified(name: string, field: string): void {
  checkMailbox(bareName(name), field);
}

const PREFIXES = [deadMailbox(''), replyMailbox(''), capabilityMailbox('')];

/** The index at which the name of the agent or the capability begins. */
function prefixEnd(name: string): number {
  let start = 0;
  for (const prefix of PREFIXES) if (name.startsWith(prefix, start)) start += prefix.length;
  return start;
}

/** Any prefix before a namespace ends with a colon, and a namespace can't contain one. */
function namespaceStart(name: string, mark: number): number {
  return name.lastIndexOf(':', mark) + 1;
}

/** The namespace in which the broker keeps webhooks. No credentials can name it, because the name is not valid. */
export const WEBHOOKS_NAMESPACE = '_webhooks';

/** The mailbox of the tree messages in every shard. No credentials can name its namespace either. */
export const TREE_MESSAGES_MAILBOX = qualified('_trees', 'messages');
