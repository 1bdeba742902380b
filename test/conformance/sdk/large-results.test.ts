/** Kept results around the 3 MiB that the broker keeps without an upload, and the 4 MiB of `limits.taskBytes`. */
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { connect } from '../../../src/client/index.ts';
import { TestBroker } from '../../support/brokers/broker.ts';
import { casesOf } from '../../support/full-form.ts';
import { Driver, DRIVERS } from './driver.ts';

/** The first run compiles the Go SDK, or installs the Python SDK. */
const PREPARE_MS = 600_000;

describe.each(Object.entries(DRIVERS))('the %s SDK', (_sdk, prepare) => {
  // The payload of a task contains its result.
  const broker = new TestBroker({ limits: { taskBytes: '6MiB' } });
  let driver: Driver;
  const address = (): string => `127.0.0.1:${broker.embedded.grpcPort}`;

  beforeAll(async () => {
    await broker.start();
    driver = new Driver(await prepare(broker.dir));
  }, PREPARE_MS);

  afterAll(async () => {
    await driver.kill();
    await broker.remove();
  });

  test.each(casesOf([2_500_000, 3_145_700, 3_500_000, 5_000_000], (_, index) => index % 2 === 1))(
    'its worker keeps a result of %i bytes',
    async (size) => {
      const to = `writer-${size}`;
      await (await driver.connect(to, { address: address() })).work({ mailbox: to, concurrency: 1 });
      await using hub = await connect({ address: address(), logger: false });
      const task = {
        to,
        id: 'a',
        keepResult: true,
        payload: [{ do: 'return', value: { text: 'x'.repeat(size) } }],
      };
      for (const _ of ['first', 'repeated'])
        expect((await hub.request(task)).json<{ text: string }>()!.text).toHaveLength(size);
    },
  );

  test.each(casesOf([2_500_000, 3_500_000, 7_000_000], (size) => size === 7_000_000))(
    'its request gets a kept result of %i bytes',
    async (size) => {
      const mailbox = `printer-${size}`;
      await using hub = await connect({ address: address(), logger: false });
      await hub.work(mailbox, () => ({ text: 'x'.repeat(size) }));
      const requester = await driver.connect(`reader-${size}`, { address: address() });
      for (const _ of ['first', 'repeated']) {
        const { value } = await requester.request({ task: { mailbox, id: 'a', keepResult: true } });
        expect((value as { text: string }).text).toHaveLength(size);
      }
    },
  );
});
