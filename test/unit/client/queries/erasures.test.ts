import { create } from '@bufbuild/protobuf';
import { expect, test } from '@jest/globals';
import { HubError } from '../../../../src/std/errors.ts';
import { ErasureSchema, ErasureState } from '../../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { FakeBroker } from '../../../support/brokers/fake-broker.ts';

const inState = (state: ErasureState) => ({ erasure: create(ErasureSchema, { id: 'e1', state }) });

/** Starts an erasure. `outcome` gets its status or its error. */
async function erasing(options = {}) {
  const broker = new FakeBroker();
  const hub = await broker.connected();
  const outcome: unknown[] = [];
  const note = (value: unknown): void => void outcome.push(value);
  broker.link.answer = inState(ErasureState.DELETING);
  hub.erase({ contextId: 'chat' }, options).then(note, note);
  await broker.pass(100);
  return { broker, outcome };
}

test('the wait outlasts a temporary error, and ends when no API returns the data', async () => {
  const { broker, outcome } = await erasing();
  broker.link.answer = new HubError('unavailable', 'the broker restarts');
  await broker.pass(2_000);
  expect(outcome).toEqual([]);
  broker.link.answer = inState(ErasureState.SCRUBBING);
  await broker.pass(2_000);
  expect(outcome).toMatchObject([{ id: 'e1', state: 'scrubbing' }]);
});

test('a refusal ends the wait', async () => {
  const { broker, outcome } = await erasing();
  broker.link.answer = new HubError('permission', 'the policy has changed');
  await broker.pass(2_000);
  expect(outcome).toMatchObject([{ code: 'permission' }]);
});

test('an abort ends the wait, and its error names the erasure', async () => {
  const abort = new AbortController();
  const { broker, outcome } = await erasing({ signal: abort.signal });
  abort.abort();
  await broker.settle();
  expect(outcome).toMatchObject([
    { code: 'cancelled', message: expect.stringContaining('erasure e1 continues') },
  ]);
});

test.each([
  ['secret', {}, 'exactly one of'],
  [{}, {}, 'exactly one of'],
  [{ contextId: 'secret', header: { name: 'user', value: 'secret' } }, {}, 'exactly one of'],
  [{ contextId: undefined }, {}, 'contextId must be text'],
  [{ header: 'user=secret' }, {}, 'header must be an object'],
  [{ header: { user: 'secret' } }, {}, 'unknown option "header.user"'],
  [{ task: { id: 'secret' } }, {}, 'task.mailbox must be text'],
  [{ contextId: 'secret' }, { dryrun: true }, 'did you mean dryRun?'],
  [{ contextId: 'secret' }, { dryRun: 'true' }, 'dryRun must be true or false'],
  [{ contextId: 'secret' }, { until: 'scrubbing' }, 'until must be one of started, deleted, done'],
])('the selector %j with the options %j is refused, and not quoted', async (selector, options, cause) => {
  const hub = await new FakeBroker().connected();
  const { code, message } = await hub.erase(selector, options).catch((error) => error);
  expect([code, message]).toEqual(['invalid', expect.stringContaining(cause)]);
  expect(message).not.toContain('secret');
});
