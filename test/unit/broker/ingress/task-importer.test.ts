import type { MessageInitShape } from '@bufbuild/protobuf';
import { create, toBinary } from '@bufbuild/protobuf';
import { expect, test } from '@jest/globals';
import { TaskImporter } from '../../../../src/broker/ingress/task-importer.ts';
import { ShardMap } from '../../../../src/core/placement/shard-map.ts';
import { ImportedTaskSchema } from '../../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { TreeLedgerSchema } from '../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { TaskSchema } from '../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { taskPayloadBytes } from '../../../../src/wire/native/streams/task-record.ts';
import { encodeExtensions } from '../../../../src/wire/records/task-snapshot.ts';
import { taskBytes } from '../../../support/tasks.ts';

const MAX_UINT64 = 2n ** 64n - 1n;

function importing(task: MessageInitShape<typeof ImportedTaskSchema>): () => unknown {
  return () => new TaskImporter('', ShardMap.plain(1)).convert(create(ImportedTaskSchema, task));
}

test('a ledger that an owner could not encode again is refused', () => {
  const withCost = (reportedCost: bigint): (() => unknown) => {
    const ledger = toBinary(TreeLedgerSchema, create(TreeLedgerSchema, { reportedCost }));
    const content = { case: 'task', value: taskBytes({ id: 'a', to: 'ann' }) } as const;
    return importing({ mailbox: 'ann', content, extensions: encodeExtensions({ ledger }) });
  };
  expect(withCost(7n)).not.toThrow();
  expect(withCost(MAX_UINT64)).toThrow(expect.objectContaining({ code: 'invalid', field: 'extensions' }));
});

test('a stored schedule may have an abbreviated time zone', () => {
  const value = taskBytes({ id: 'tea', to: 'ann', repeat: { cron: '0 17 * * *', timeZone: 'BST' } });
  expect(importing({ mailbox: 'ann', content: { case: 'task', value } })).not.toThrow();
});

test('a result with a protobuf group, which an owner could not read, is refused', () => {
  const content = { case: 'result', value: Buffer.of(0xa3, 6, 0xa4, 6) } as const;
  expect(importing({ mailbox: 'reply:ann', resultId: 'a', content })).toThrow(
    'not a valid agenthub.v1.Result',
  );
});

test('the payload size that a task claims is capped at what its record can store', () => {
  const task = create(TaskSchema, { payloadRef: { id: 'x'.repeat(100), size: MAX_UINT64 } });
  expect(taskPayloadBytes(toBinary(TaskSchema, task))).toBe(Number.MAX_SAFE_INTEGER);
});
