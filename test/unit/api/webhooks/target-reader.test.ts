import { create } from '@bufbuild/protobuf';
import { describe, expect, test } from '@jest/globals';
import type { Client } from '../../../../src/api/client.ts';
import type { Subscription } from '../../../../src/api/webhooks/subscription.ts';
import { TargetReader } from '../../../../src/api/webhooks/target-reader.ts';
import { HubError } from '../../../../src/std/errors.ts';
import { GetTaskResponseSchema } from '../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { livePage } from '../../../../src/wire/native/streams/event-page.ts';

const subscription: Subscription = {
  id: 'mine',
  owner: 'token:alice',
  webhook: { url: 'https://hooks.test/', format: 'task' },
  target: { namespace: '', mailbox: 'm', taskId: 'reused', requester: 'alice', knownEvents: 0 },
};

/** A reader that finds this task, or none. */
function readerOf(found?: { header: string; requester?: string; acceptedAtMs?: bigint }, hasHistory = true) {
  const getTask = async () => {
    if (!found) throw new HubError('not_found', 'there is no such task');
    const { header, requester = 'alice', acceptedAtMs = 7n } = found;
    const task = { headers: { 'agenthub-webhook': header } };
    return create(GetTaskResponseSchema, { task: { requester, acceptedAtMs, task } });
  };
  return new TargetReader(subscription, { getTask } as unknown as Client, hasHistory);
}

describe('the target of a webhook', () => {
  test('the task that names the subscription is its target', async () => {
    expect(await readerOf({ header: 'mine' }).identify(false)).toBe(7);
  });

  test.each([
    ['an earlier task with the id', { header: 'earlier' }],
    ["another requester's task with the header", { header: 'mine', requester: 'bob' }],
    ['no task', undefined],
  ])('a subscription that finds %s waits, and then ends without a target', async (_, found) => {
    await expect(readerOf(found).identify(false)).rejects.toMatchObject({ code: 'unavailable' });
    expect(await readerOf(found).identify(true)).toBeUndefined();
  });

  test('without a history, a missing target fails the webhook, because the task may have been forgotten', async () => {
    await expect(readerOf(undefined, false).identify(true)).rejects.toThrow('no longer stored');
  });

  test('a later task with the id is not reported, even if it has the header', async () => {
    const reader = readerOf({ header: 'mine', acceptedAtMs: 8n });
    await expect(reader.confirm(7, livePage(undefined, 0))).rejects.toThrow('no longer stored');
  });
});
