/** Data of level 4 that lasts only for moments, so that a release must store it directly before it stops. */
import { expect } from '@jest/globals';
import type { BrokerProcess } from './sandbox.ts';
import { lookUp, record } from './task-views.ts';
import type { Version } from './versions.ts';

const AGENT = 'in-flight';
/** Every shard has some of these. */
const MAILBOXES = ['a', 'b', 'c', 'd'].map((suffix) => `${AGENT}-${suffix}`);

/**
 * Calls `stop` while a session holds direct results with labels, and while an erasure runs. Resolves with a check that the
 * next broker delivers the results, finds them by their labels, and completes the erasure.
 */
export async function stopInFlight(
  release: Version,
  { grpc }: BrokerProcess,
  stop: () => Promise<void>,
  usesNats: boolean,
): Promise<(next: BrokerProcess) => Promise<void>> {
  const hub = await release.connect(grpc, AGENT);
  await using cleanup = new AsyncDisposableStack();
  cleanup.defer(() => hub.close({ graceMs: 0 }));
  const byUser = (value: string) => ({ header: { name: 'user', value } });
  for (const to of MAILBOXES) {
    await hub.work(to, ({ id }) => `${id} in ${to}`);
    // A request binds the session to the task's shard. The SDK then holds the results that nobody reads.
    await hub.request({ to });
    for (const id of ['erased before', 'erased after', 'unread'])
      await hub.publish({ to, id, headers: { user: id }, retain: true });
    await record(hub, { mailbox: to, id: 'unread' });
  }
  const { id, createdAtMs, dueAtMs } = await hub.erase(byUser('erased before'), { until: 'started' });
  await stop();

  return async (next) => {
    await using reader = await release.connect(next.grpc, AGENT);
    const erasures = await Promise.all([
      reader.waitForErasure(id, { until: 'deleted' }),
      reader.erase(byUser('erased after')),
    ]);
    const warnings = usesNats ? [expect.stringContaining('the files of the NATS servers')] : [];
    const complete = { selects: 'header', tasks: MAILBOXES.length, warnings };
    expect(erasures).toMatchObject([{ ...complete, createdAtMs, dueAtMs }, complete]);
    for (const mailbox of MAILBOXES)
      expect((await lookUp(reader, { mailbox, id: 'erased before' })).record).toBeUndefined();
    const unread = new Set(MAILBOXES.map((mailbox) => `unread in ${mailbox}`));
    for await (const result of reader.results()) {
      if (result.error === 'the task was erased') continue;
      expect([...unread]).toContain(result.text());
      unread.delete(result.text());
      if (unread.size === 0) break;
    }
  };
}
