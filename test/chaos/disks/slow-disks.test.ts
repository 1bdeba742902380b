/** Each flush of each NATS server takes 700 ms. Needs root, so that strace can attach to the servers. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from '@jest/globals';
import { connect } from '../../../src/client/index.ts';
import { TestBroker } from '../../support/brokers/broker.ts';
import { until } from '../../support/inbox.ts';
import { NatsFixtures, recordingLogger } from '../../support/nats/fixtures.ts';
import type { NatsServer } from '../../support/nats/server.ts';

const MAILBOXES = 12;
const REQUESTS = 320;
const PAUSE_MS = 125;
const fixtures = new NatsFixtures();

/** Delays the server's flushes until the end of the test. */
async function slowDown({ pid }: NatsServer): Promise<void> {
  const calls = 'fsync,fdatasync';
  const fault = ['-e', `trace=${calls}`, '-e', `inject=${calls}:delay_enter=700ms`];
  const strace = spawn('strace', ['-f', '-o', '/dev/null', '-p', `${pid}`, ...fault]);
  const ended = once(strace, 'close');
  fixtures.defer(() => strace.kill() && ended);
  const [output] = (await once(strace.stderr, 'data')) as [Buffer];
  expect(output.toString()).toContain('attached');
}

test('if all disks are equally slow, leaders and readers stay, requests are answered, and a warning names the disks', async () => {
  const servers = await fixtures.cluster({ sync: 'always' });
  const { logger, lines } = recordingLogger();
  const nats = { servers: servers.map(({ url }) => url).join(), sync: 'always' };
  const broker = new TestBroker(
    { shards: 16, data: { log: 'jetstream' }, nats },
    { ...logger, info: logger.warn },
  );
  fixtures.defer(() => broker.remove());
  await broker.start();
  const hub = await connect({ address: `127.0.0.1:${broker.embedded.grpcPort}`, logger: false });
  fixtures.defer(() => hub.close({ graceMs: 0 }));
  const request = (index: number) => hub.request({ to: `type:echo-${index % MAILBOXES}`, payload: 'hello' });
  for (let index = 0; index < MAILBOXES; index++) {
    await hub.work(`type:echo-${index}`, (task) => task.text(), { concurrency: 64 });
    await request(index);
  }

  await Promise.all(servers.map(slowDown));
  const before = lines.length;
  let answered = 0;
  for (let index = 0; index < REQUESTS; index++) {
    request(index).then(
      () => answered++,
      () => {},
    );
    await sleep(PAUSE_MS);
  }
  await until(() => answered === REQUESTS);
  const logged = lines.slice(before);
  expect(logged.filter((line) => /to step down|a reader leaves/.test(line))).toEqual([]);
  expect(logged).toContainEqual(expect.stringContaining("the servers' disks"));
}, 240_000);
