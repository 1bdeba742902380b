import { BacklogBrokers } from '../../support/brokers/backlog-brokers.ts';
import { compiledCli } from '../../support/brokers/compiled-cli.ts';
import { BACKLOG_MAILBOX, fillBacklog } from '../../support/load/backlog.ts';
import { standardShape } from '../load/shapes.ts';
import type { Rig } from '../rig.ts';
import { timed } from '../timed.ts';

/** Queues small tasks, kills their broker, and returns the seconds until they are served again. */
export async function recoverySeconds(rig: Rig, log: 'file' | 'jetstream', tasks: number): Promise<number> {
  await using brokers = new BacklogBrokers([], compiledCli(), rig.folder);
  await brokers.start(log);
  const port = Number(/:(\d+)/.exec(brokers.address)![1]);
  await rig.load((load) =>
    load.call('fillLoad', { ...standardShape([BACKLOG_MAILBOX]), port, tasks, first: 0 }),
  );
  // The task for which `crash` waits.
  await fillBacklog(brokers.address, 0, 1, 100);
  const seconds = await timed(() => brokers.crash());
  const queued = await brokers.metric('agenthub_queued_tasks');
  if (queued !== tasks + 1) throw new Error(`${queued} of ${tasks + 1} tasks were recovered`);
  return seconds;
}
