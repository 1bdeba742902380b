import type { MessageInitShape } from '@bufbuild/protobuf';
import { status } from '@grpc/grpc-js';
import { expect, test } from '@jest/globals';
import { Broker } from '../../../src/client/index.ts';
import type { TaskSchema } from '../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { BusyPolicy } from '../../../src/wire/gen/agenthub/v1/task_pb.ts';
import type { KeysFixture } from './fixture.ts';

/** 1,024 bytes, but half as many characters. */
const LONGEST = 'é'.repeat(512);

const INVALID: [what: string, task: MessageInitShape<typeof TaskSchema>, field: string][] = [
  ['a serial key of 1,025 bytes', { serialKey: `${LONGEST}x` }, 'task.serial_key'],
  ['a fairness key of 1,025 bytes', { fairnessKey: `${LONGEST}x` }, 'task.fairness_key'],
  ['an affinity key of 1,025 bytes', { affinityKey: `${LONGEST}x` }, 'task.affinity_key'],
  ['a serial key in a broadcast', { to: '*', serialKey: 'ada' }, 'task.to'],
  ['a fairness key in a broadcast', { to: '*', fairnessKey: 'ada' }, 'task.to'],
  ['an affinity key in a broadcast', { to: '*', affinityKey: 'ada' }, 'task.to'],
  ['a busy policy without a serial key', { ifBusy: BusyPolicy.REPLACE }, 'task.if_busy'],
  ['an unknown busy policy', { serialKey: 'ada', ifBusy: 9 as BusyPolicy }, 'task.if_busy'],
  ['a weight without a fairness key', { fairnessWeight: 2 }, 'task.fairness_weight'],
  ['a weight of 1,001', { fairnessKey: 'acme', fairnessWeight: 1001 }, 'task.fairness_weight'],
];

/** Tests the broker's own checks, with unary calls, because an SDK refuses most of these tasks itself. */
export function testValidation(fixture: KeysFixture): void {
  test.each(INVALID)('%s is refused, and the rest of the batch is accepted', async (_what, task, field) => {
    const { deployment } = fixture;
    const to = deployment.name('clerk');
    const { ack } = await deployment.near.call(Broker.method.publish, {
      tasks: [{ to }, { to, ...task }, { to }],
    });
    expect(ack?.refused).toMatchObject([{ index: 1, code: status.INVALID_ARGUMENT, field }]);
  });

  test('the longest keys and the highest weight are accepted', async () => {
    const box = await fixture.mailbox();
    const keys = { serialKey: LONGEST, fairnessKey: LONGEST };
    await box.publish({ ...keys, affinityKey: LONGEST, fairnessWeight: 1000, id: 'a' });
    expect(await box.requester.getTask({ mailbox: box.name, id: 'a' })).toMatchObject(keys);
  });
}
