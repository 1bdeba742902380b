import { expect, test } from '@jest/globals';
import { connectNats } from '../../../src/nats/connection.ts';
import { silent } from '../../../src/std/logger.ts';

test('the error for unreachable servers hides the password in their address', async () => {
  const access = { servers: ['nats://joe:secret@127.0.0.1:1'], prefix: 'agenthub', logger: silent };
  await expect(connectNats(access, 'test', 'bus')).rejects.toMatchObject({
    code: 'unavailable',
    message: expect.stringMatching(/^connecting to NATS at nats:\/\/\(hidden\)@127\.0\.0\.1:1: /),
  });
});
