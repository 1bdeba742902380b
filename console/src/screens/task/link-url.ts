import type { Task } from '../../api/types.ts';

/** The lowest bit of the flags is set if the trace is recorded. */
const SAMPLED_TRACEPARENT = /^[\da-f]{2}-(?!0{32})([\da-f]{32})-[\da-f]{16}-[\da-f][13579bdf]/;
/** Widens the time range, because the clocks of brokers and workers differ. */
const MARGIN_MS = 60_000;

/** Fills in a URL template of the configuration. Returns `undefined` if the task lacks one of its values. */
export function linkUrl(template: string, task: Task, namespace: string, now: number): string | undefined {
  const fromMs = task.acceptedAt ? Date.parse(task.acceptedAt) - MARGIN_MS : undefined;
  const toMs = (task.finishedAt ? Date.parse(task.finishedAt) : now) + MARGIN_MS;
  const values = {
    traceId: SAMPLED_TRACEPARENT.exec(task.headers?.['traceparent'] ?? '')?.[1],
    taskId: task.id,
    mailbox: task.mailbox,
    namespace,
    from: fromMs && new Date(fromMs).toISOString(),
    to: new Date(toMs).toISOString(),
    fromMs,
    toMs,
  };
  let url = template;
  for (const [name, value] of Object.entries(values)) {
    if (value !== undefined) url = url.replaceAll(`{${name}}`, encodeURIComponent(value));
    else if (template.includes(`{${name}}`)) return undefined;
  }
  return url;
}
