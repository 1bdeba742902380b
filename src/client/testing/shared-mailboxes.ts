import type { Hub } from '../hub/hub.ts';
import type { Logger } from '../base/logger.ts';
import { warnings } from '../base/logger.ts';
import type { Mailbox } from '../tasks/mailboxes.ts';
import type { WorkOptions } from '../workers/worker.ts';
import type { StartWorkers } from './app-worker.ts';

interface Started {
  readonly mailbox: string;
  readonly handler: unknown;
  /** Empty: all. */
  readonly types: readonly string[];
}

type Work = (
  mailbox: Mailbox,
  handler: never,
  options?: WorkOptions,
) => Promise<{ readonly mailbox: string; readonly closed: Promise<void> }>;

/**
 * The same workers, with one warning for each mailbox whose tasks two handlers share, as a stub and the real handler do.
 * Neither is preferred, because nothing tells which one is the stub.
 */
export function warningOfSharedMailboxes(
  start: StartWorkers,
  logger: Logger | false = warnings,
): StartWorkers {
  const reported = new Set<string>();
  const report = (mailbox: string): void => {
    if (!logger || reported.has(mailbox)) return;
    reported.add(mailbox);
    const message = `${mailbox} has two handlers, and each gets some of its tasks; start a stub in place of the real handler, not beside it`;
    logger.warn({ mailbox }, message);
  };
  return async (hub) => {
    const open = new Set<Started>();
    let isStarting = true;
    const check = (one: Started): void => {
      if (open.values().some((other) => shareTasks(one, other))) report(one.mailbox);
    };
    const observed =
      (work: Work): Work =>
      async (mailbox, handler, options) => {
        const worker = await work(mailbox, handler, options);
        const started = { mailbox: worker.mailbox, handler, types: options?.types ?? [] };
        const forget = (): boolean => open.delete(started);
        open.add(started);
        worker.closed.then(forget, forget);
        if (!isStarting) check(started);
        return worker;
      };
    hub.work = observed(hub.work.bind(hub)) as Hub['work'];
    hub.workBatch = observed(hub.workBatch.bind(hub)) as Hub['workBatch'];
    await start(hub);
    // Not earlier, because a test may close the real worker after it has started the stub.
    isStarting = false;
    open.forEach(check);
  };
}

function shareTasks(a: Started, b: Started): boolean {
  if (a.mailbox !== b.mailbox || a.handler === b.handler) return false;
  return a.types.length === 0 || b.types.length === 0 || a.types.some((type) => b.types.includes(type));
}
