import { DEFAULT_NAMESPACE } from '../../core/namespace.ts';
import { HubError } from '../../std/errors.ts';
import type { Controls, NamespaceControls } from '../../wire/documents/controls-document.ts';

/** The maximum number of pauses of a namespace, and of its throttles. They count apart, so that throttles can't prevent a pause. */
export const MAX_PER_NAMESPACE = 250;
/**
 * The maximum for all namespaces together, which keeps the document below the message size limit of NATS. The default
 * namespace does not count, so that tenants can't keep an operator from pausing a mailbox.
 */
export const MAX_IN_NAMESPACES = 1000;

const NONE: NamespaceControls = { paused: [], throttles: [] };
const TOO_MANY = {
  paused: 'pauses; resume a mailbox first',
  throttles: 'throttles; to limit each customer, use one throttle with a limit such as "5 per key"',
};

/**
 * Pauses or resumes a mailbox. Returns `controls` itself if nothing changes.
 *
 * @throws HubError `precondition` if there would be too many pauses.
 */
export function withPause(
  controls: Controls,
  namespace: string,
  mailbox: string,
  isPaused: boolean,
): Controls {
  const own = controls.get(namespace) ?? NONE;
  if (own.paused.includes(mailbox) === isPaused) return controls;
  const paused = isPaused ? [...own.paused, mailbox] : own.paused.filter((name) => name !== mailbox);
  return withNamespace(controls, namespace, { ...own, paused });
}

/** Replaces the limits for a glob; no limits remove its throttle. Returns and throws like {@link withPause}. */
export function withLimits(
  controls: Controls,
  namespace: string,
  mailboxes: string,
  limits: readonly string[],
): Controls {
  const own = controls.get(namespace) ?? NONE;
  const former = own.throttles.find((throttle) => throttle.mailboxes === mailboxes);
  if ((former?.limits ?? []).join() === limits.join()) return controls;
  const throttles = own.throttles.filter((throttle) => throttle !== former);
  if (limits.length > 0) throttles.push({ mailboxes, limits });
  throttles.sort((a, b) => (a.mailboxes < b.mailboxes ? -1 : 1));
  return withNamespace(controls, namespace, { ...own, throttles });
}

function withNamespace(controls: Controls, namespace: string, own: NamespaceControls): Controls {
  const changed = new Map(controls);
  if (own.paused.length + own.throttles.length === 0) changed.delete(namespace);
  else changed.set(namespace, own);
  const former = controls.get(namespace) ?? NONE;
  for (const list of ['paused', 'throttles'] as const)
    if (own[list].length > former[list].length) checkSize(changed, namespace, list);
  return changed;
}

function checkSize(controls: Controls, namespace: string, list: keyof NamespaceControls): void {
  const tooMany = (scope: string, max: number): HubError =>
    new HubError('precondition', `${scope} can have at most ${max} ${TOO_MANY[list]}`);
  if (controls.get(namespace)![list].length > MAX_PER_NAMESPACE)
    throw tooMany('a namespace', MAX_PER_NAMESPACE);
  if (namespace === DEFAULT_NAMESPACE) return;
  let total = 0;
  for (const [name, own] of controls) if (name !== DEFAULT_NAMESPACE) total += own[list].length;
  if (total > MAX_IN_NAMESPACES) throw tooMany('all namespaces together', MAX_IN_NAMESPACES);
}
