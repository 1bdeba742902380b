import { expect, jest, test } from '@jest/globals';
import { Agent } from '../support/clients/agent.ts';
import { brokers } from '../support/brokers/broker.ts';
import { HttpClient } from '../support/clients/http-api.ts';
import { upload } from '../support/clients/uploads.ts';
import { Sandbox, TIMEOUT_MS } from './sandbox.ts';
import { RELEASES } from './versions.ts';

const { start } = brokers();
const release = RELEASES.find(({ name }) => name === 'release 0.1.0')!;
jest.setTimeout(TIMEOUT_MS);

test('a worker and a requester of release 0.1.0 get failures that name the large payload, and go on', async () => {
  const broker = await start({ limits: { taskBytes: '64KiB' } });
  const http = new HttpClient(broker.embedded.httpPort);
  await using old = await release.connect(`127.0.0.1:${broker.embedded.grpcPort}`, 'old');
  const sizes: number[] = [];
  await old.work('ocr', ({ payload }) => void sizes.push(payload.length));
  const path = '/v1/mailboxes/ocr/tasks?wait=1m&maxAttempts=2&backoff=1ms';
  expect((await http.post(path, Buffer.alloc(100_000))).json).toMatchObject({
    state: 'failed',
    error: expect.stringContaining("a large payload of 100000 bytes, which its worker can't download"),
  });
  expect((await http.post(path, 'small')).json.state).toBe('succeeded');
  expect(sizes).toEqual([5]);

  const worker = await Agent.connect(broker);
  await worker.attach(1, 'render');
  const payloadRef = await upload(broker, { mailbox: 'render', isResult: true }, Buffer.alloc(100_000));
  const result = old.request({ to: 'render' });
  worker.complete((await worker.delivery()).lease, { payloadRef });
  await expect(result).rejects.toThrow('a large result of 100000 bytes');
});

test('a broker of release 0.1.0 refuses a log with a large payload, instead of delivering an empty one', async () => {
  await using sandbox = new Sandbox();
  const broker = await start({ data: { log: 'file' } });
  const payloadRef = await upload(broker, { mailbox: 'ocr' }, Buffer.from('data'));
  await (await Agent.connect(broker)).publish([{ to: 'ocr', payloadRef }]);
  await broker.stop();
  await expect(sandbox.serve(release.cli, '--data-dir', broker.dir, '--shards', '4')).rejects.toThrow(
    /later version/,
  );
});
