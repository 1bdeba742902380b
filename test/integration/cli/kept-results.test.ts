import { expect, test } from '@jest/globals';
import { connect } from '../../../src/client/index.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';

const hub = brokers();

test.each([2_500_000, 3_145_700, 3_500_000, 4_194_300, 5_000_000])(
  'the output of work --exec is kept, with %i bytes',
  async (size) => {
    const { embedded } = await hub.start();
    const flags = ['--broker', `127.0.0.1:${embedded.grpcPort}`];
    const exec = `head -c ${size} /dev/zero | tr '\\0' x`;
    const worker = new TestTerminal({ PATH: process.env['PATH'] ?? '' });
    const worked = worker.run('work', 'scanner', '--exec', exec, '--limit', '1', ...flags);
    const keep = ['--id', 'scan', '--requester', 'clerk', '--keep-result', '--wait', ...flags];
    for (const _ of ['first', 'repeated']) {
      const { code, stdout } = await new TestTerminal({}).run('task', 'publish', 'scanner', 'page', ...keep);
      expect({ code, length: stdout.length }).toEqual({ code: 0, length: size });
    }
    expect((await worked).code).toBe(0);
  },
);

test('task publish --wait prints a result that can be neither kept nor uploaded, with its error', async () => {
  const { embedded } = await hub.start({ limits: { payloadBytes: '1MiB' } });
  const address = `127.0.0.1:${embedded.grpcPort}`;
  await using worker = await connect({ address, logger: false });
  await worker.work('scanner', () => 'x'.repeat(3_200_000));
  const keep = ['--id', 'scan', '--requester', 'clerk', '--keep-result', '--wait', '--broker', address];
  const { code, stdout, stderr } = await new TestTerminal({}).run(
    'task',
    'publish',
    'scanner',
    'page',
    ...keep,
  );
  expect({ code, length: stdout.length }).toEqual({ code: 3, length: 3_200_000 });
  expect(stderr).toContain('its result has 3200010 bytes, and at most 3145728 can be kept');
});
