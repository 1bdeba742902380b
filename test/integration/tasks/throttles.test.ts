import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { connect } from '../../../src/client/index.ts';
import { Broker, WaitCause } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { until } from '../../support/inbox.ts';

const dir = mkdtempSync(join(tmpdir(), 'agenthub-test-'));
const throttlesFile = join(dir, 'throttles');
const hub = brokers();

afterAll(() => rmSync(dir, { recursive: true }));

test('the concurrency of a capability across all workers follows the reloaded throttles file', async () => {
  writeFileSync(throttlesFile, '# What our contract allows\ntype:ask = 2\n');
  const broker = await hub.start({ delivery: { throttles: 'type:tell=0', throttlesFile } });
  await using client = await connect({ address: `127.0.0.1:${broker.embedded.grpcPort}` });
  let running = 0;
  let maxRunning = 0;
  let done = 0;
  const open = Promise.withResolvers<void>();
  for (const agent of ['ann', 'bob']) {
    const handler = async (): Promise<void> => {
      maxRunning = Math.max(maxRunning, ++running);
      await open.promise;
      running--;
      done++;
    };
    await client.work({ capability: 'ask' }, handler, { agent });
  }
  const { outcomes } = await client.publishBatch(
    Array.from({ length: 20 }, () => ({ capability: 'ask', payload: '' })),
  );
  await until(() => running === 2);
  const { wait } = await client.call(Broker.method.getTask, { taskId: outcomes[19]!.id, explain: true });
  expect(wait?.cause).toBe(WaitCause.THROTTLE);

  writeFileSync(throttlesFile, 'type:ask = 5');
  await until(() => running === 5);
  open.resolve();
  await until(() => done === 20);
  expect(maxRunning).toBe(5);
});

test('an invalid throttles file is refused with its line number', async () => {
  writeFileSync(throttlesFile, 'type:ask = 2\ntype:tell = many\n');
  await expect(hub.start({ delivery: { throttlesFile } })).rejects.toMatchObject({
    code: 'invalid',
    message: expect.stringMatching(/throttlesFile: .*line 2: type:tell = many is not accepted; use .*60\/1m/),
  });
});
