import { mkdtempDisposableSync, writeFileSync } from 'node:fs';
import { hostname, tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { connect } from '../../../src/client/index.ts';
import { brokers } from '../../support/brokers/broker.ts';

const { start } = brokers();

const POLICY = `
rules:
  - { who: ['token:free'], be: ['*'], publish: ['*'], work: ['*'] }
  - { who: ['token:limited'], work: ['type:ocr'] }
`;

test('a worker without a name is named after its host, if the policy allows that', async () => {
  using dir = mkdtempDisposableSync(join(tmpdir(), 'agenthub-names-'));
  const auth = { policyFile: join(dir.path, 'policy.yaml'), tokensFile: join(dir.path, 'tokens') };
  writeFileSync(auth.policyFile, POLICY);
  writeFileSync(auth.tokensFile, 'the-secret-of-free free\nthe-secret-of-limited limited');
  const address = `127.0.0.1:${(await start({ auth })).embedded.grpcPort}`;
  const connectAs = (user) => connect({ address, token: `the-secret-of-${user}`, env: {}, logger: false });
  await using free = await connectAs('free');
  await using limited = await connectAs('limited');
  async function executorOf(hub, options, to = 'type:ocr') {
    const worker = await hub.work(to, () => {}, options);
    const { executor } = await free.request({ to });
    await worker.close();
    return executor;
  }

  expect(await executorOf(free, {})).toMatch(new RegExp(`^client-${hostname().split('.')[0]}-[0-9a-f]{16}$`));
  expect(await executorOf(free, { agent: 'ann' })).toBe('ann');
  expect(await executorOf(free, { agent: '' })).toBe('type:ocr');
  expect(await executorOf(limited, {})).toBe('type:ocr');
  await expect(executorOf(limited, {}, 'type:other')).rejects.toThrow('type:other');
});
