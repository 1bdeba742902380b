import { expect, test } from '@jest/globals';
import type { ServerInfo } from 'nats';
import { fromNatsError, fromOpenError } from '../../../src/nats/errors.ts';

test.each([
  [10006, 'JetStream not in clustered mode', 'unavailable'],
  [10008, 'JetStream system temporarily unavailable', 'unavailable'],
  [10118, 'stream is offline', 'unavailable'],
  [10119, 'consumer is offline', 'unavailable'],
  [10124, 'stream move already in progress', 'unavailable'],
  [10202, 'cluster member change is in progress', 'unavailable'],
  [10226, 'stream reconfiguration already in progress', 'unavailable'],
  [10194, 'stream is offline: unsupported - required API level: 9', 'precondition'],
])('the JetStream error %i (%s) is %s', (number, description, code) => {
  expect(fromNatsError({ api_error: { err_code: number, description } }, 'opening')).toMatchObject({
    code,
    message: expect.stringContaining(description),
  });
});

test.each([
  ['maximum bytes exceeded', 'exhausted', 'nats.maxBytesPerShard'],
  ['maximum messages exceeded', 'exhausted', 'nats.maxBytesPerShard'],
  ['maximum messages per subject exceeded', 'exhausted', 'nats.maxBytesPerShard'],
  ['write /data/1.blk: no space left on device', 'exhausted', 'natsStorage'],
  ['store is closed', 'unavailable', undefined],
  ['open /data/1.blk: too many open files', 'unavailable', undefined],
  ['write /data/1.blk: input/output error', 'unavailable', undefined],
  ['message too large', 'precondition', undefined],
])('the failure "%s" of the store is %s, with the limit %s', (description, code, limit) => {
  const error = fromNatsError({ api_error: { err_code: 10077, description } }, 'appending');
  expect([error.code, error.limit]).toEqual([code, limit]);
  expect(error.message).toContain(description);
  expect(error.message.includes('raise')).toBe(limit !== undefined);
});

test.each<[string, string, object, Partial<ServerInfo>]>([
  ['no responders on a server with JetStream', 'unavailable', {}, { jetstream: true }],
  ['no responders on a server of a cluster', 'unavailable', {}, { cluster: 'c' }],
  ['no responders on a single server without JetStream', 'precondition', {}, {}],
  ['an account without JetStream', 'precondition', { api_error: { err_code: 10039 } }, { jetstream: true }],
])('while streams are opened, the error for %s is %s', (_, code, error, server) => {
  const fault = fromNatsError({ code: '503', ...error }, 'looking for a stream');
  expect(fromOpenError(fault, 'opening', server as ServerInfo).code).toBe(code);
});
