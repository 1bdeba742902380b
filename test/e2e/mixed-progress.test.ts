import { expect, test } from '@jest/globals';
import { connect } from '../../src/client/index.ts';
import { Broker } from '../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { poll } from '../release/polling.ts';
import { Sandbox, TIMEOUT_MS } from '../release/sandbox.ts';
import { CURRENT, Version } from '../release/versions.ts';

/** The release that has event pages, but no progress in them. */
const release = new Version('release 0.2.0', CURRENT.path('.tools/releases/0.2.0'));
/** More than may wait at a broker for one client. */
const TASKS = 120;

test(
  'in a half-upgraded cluster, second requesters get progress and kept results through every gateway and owner',
  async () => {
    await using sandbox = new Sandbox();
    const flags = ['--data-log', 'jetstream', '--nats-servers', await sandbox.nats(), '--nats-replicas', '1'];
    // If the released broker counted as dead on a busy machine, it would lose its shards.
    flags.push('--cluster-dead-after-ms', '60s');
    const serve = ({ cli }: Version, name: string) =>
      sandbox.serve(cli, ...flags, '--shards', '4', '--service-name', name);
    const brokers = [await serve(release, 'old'), await serve(CURRENT, 'new')];
    await using first = await connect({ address: brokers[1]!.grpc, agent: 'planner' });

    const mailboxByOwner = new Map<string, string>();
    await poll(async () => {
      mailboxByOwner.clear();
      for (const mailbox of 'abcdefgh') {
        const located = await first.call(Broker.method.locate, { mailbox }).catch(() => undefined);
        if (located?.broker) mailboxByOwner.set(located.broker, mailbox);
      }
      return mailboxByOwner.size === 2;
    });

    for (const to of mailboxByOwner.values()) {
      let gate = Promise.withResolvers<void>();
      await first.work(
        to,
        async (task, { progress }) => {
          const reporting = setInterval(() => progress(50, task.id), 200);
          await gate.promise.finally(() => clearInterval(reporting));
          return task.id;
        },
        { concurrency: TASKS },
      );
      for (const [gateway, { grpc: address }] of brokers.entries()) {
        gate = Promise.withResolvers();
        const ids = Array.from({ length: TASKS }, (_, index) => `${gateway}-${index}`);
        const tasks = ids.map((id) => ({ to, id, keepResult: true }));
        const firstResults = Promise.all(tasks.map((task) => first.request(task)));
        await poll(async () => (await first.getTask({ mailbox: to, id: ids.at(-1)! })) !== undefined);

        await using second = await connect({ address, agent: 'planner' });
        const reports = ids.map(() => 0);
        const results = Promise.all(
          tasks.map((task, index) => second.request(task, { onProgress: () => reports[index]!++ })),
        );
        // The first two reports may come from the lookups before a wait at the broker.
        await poll(() => {
          for (const broker of brokers) broker.checkExit();
          return Promise.resolve(reports.every((count) => count > 2));
        });
        gate.resolve();
        expect((await results).map((result) => result.text())).toEqual(ids);
        await firstResults;
      }
    }
  },
  TIMEOUT_MS,
);
