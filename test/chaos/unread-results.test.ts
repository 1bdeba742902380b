/** A publisher that never reads its results does not fill a broker unawares. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, test } from '@jest/globals';
import { connect } from '../../src/client/index.ts';
import { readCapacity } from '../../src/wire/documents/capacity.ts';
import { ServeProcess } from '../support/brokers/serve.ts';
import { IS_FULL_FORM } from '../support/full-form.ts';
import { MAILBOX, PROTOCOLS, SDKS, TEXT } from '../support/unread/publishers.ts';

const MIB = 2 ** 20;
const ROOM = 200 * MIB;
const RESULT = { payload: Buffer.from(TEXT), contentType: 'text/plain', headers: undefined };
const CURE =
  /the (unread results of the requester \w+|kept results of the mailbox embed) take too much .* read or purge them/;

const dir = mkdtempSync(join(tmpdir(), 'agenthub-unread-results-'));
let broker: ServeProcess | undefined;
let mark = 0;

beforeAll(async () => {
  broker = await ServeProcess.start(join(dir, 'empty'));
  mark = readCapacity(await (await fetch(`http://${broker.http}/capacity`)).text()).memory + ROOM;
  await broker.end('SIGKILL');
}, 60_000);
afterEach(() => broker?.end('SIGKILL'));
afterAll(() => rmSync(dir, { recursive: true, force: true }));

const sized = (publishers: typeof SDKS, count: number) =>
  Object.entries(publishers).map(([name, publish]) => ({
    name,
    publish,
    count: IS_FULL_FORM ? 1_000_000 : count,
  }));

// In the short form, only one publisher sends enough to reach the limit.
const { TypeScript, ...others } = { ...SDKS, ...PROTOCOLS };

test.each([...sized({ TypeScript }, 250_000), ...sized(others, 1000)])(
  'a publisher that uses $name continues or is told the cure, while another mailbox is served',
  async ({ name, publish, count }) => {
    const flags = ['--limits-memory-high-water-bytes', `${mark}`, '--data-sync', 'none'];
    broker = await ServeProcess.start(join(dir, name), flags);
    await using hub = await connect({ address: broker.grpc, env: {}, logger: false });
    await hub.work('small', () => 'served');
    await hub.workBatch(
      MAILBOX,
      (deliveries, batch) => {
        for (const delivery of deliveries) batch.complete(delivery, RESULT);
      },
      { window: 10_000 },
    );
    const expectServed = async (): Promise<void> => {
      const { outcomes } = await hub.publishBatch([{ to: 'small', requester: '' }]);
      expect(outcomes[0]!.error).toBeUndefined();
      expect((await hub.request({ to: 'small' })).text()).toBe('served');
    };

    let isPublishing = true;
    const published = publish({ broker, count, dir }).finally(() => (isPublishing = false));
    const serving = async (): Promise<void> => {
      while (isPublishing) await expectServed();
    };
    const [refusal] = await Promise.all([published, serving()]);
    if (refusal !== '') expect(refusal).toMatch(CURE);
    await expectServed();
    expect(broker.stderr).not.toContain('a limit has deleted');
  },
  IS_FULL_FORM ? 3_600_000 : 300_000,
);
