import { create, fromBinary, toBinary } from '@bufbuild/protobuf';
import { expect, test } from '@jest/globals';
import { Flag, Kind } from '../../../../src/core/shard/task-table.ts';
import { ByteWriter } from '../../../../src/wire/codec/bytes.ts';
import { TreeLedgerSchema } from '../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { TaskParentSchema, TaskSchema } from '../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { EMPTY_PARENT, readTaskParent, writeParent } from '../../../../src/wire/native/tasks/task-parent.ts';
import { encodeEntry, entryFlags, entryHead, entryPriority } from '../../../../src/wire/records/entry.ts';
import { decodeExtensions, encodeExtensions } from '../../../../src/wire/records/task-snapshot.ts';
import { decodeLedger, encodeLedger } from '../../../../src/wire/records/tree-ledger.ts';
import { readTreeMessage, writeTreeMessage } from '../../../../src/wire/records/tree-message.ts';

const root = { mailbox: 'a', id: 'r' };
const task = { mailbox: 'b', id: 'c' };
const times = { startedAt: 2, finishedAt: 4 };

test.each([
  [
    { kind: 'ended', root, task, outcome: 3, cost: 1, costReported: true, ...times, recipient: 'x' },
    '01 010061 010072 010062 010063 03 000000000000f03f 01 0000000000000040 0000000000001040 010078',
  ],
  [{ kind: 'cancel', root, tasks: [task], reason: 'x' }, '02 010061 010072 01000000 010062 010063 010078'],
  [{ kind: 'cancel', root, replays: 2, tasks: [], reason: 'x' }, '82 010061 010072 02000000 00000000 010078'],
  [
    { kind: 'question', root, task, number: 5, question: Buffer.of(9) },
    '03 010061 010072 010062 010063 05000000 01000000 09',
  ],
])('a tree message matches its golden bytes, and precedes its result: %j', (message, golden) => {
  const writer = new ByteWriter();
  writeTreeMessage(writer, message);
  expect(writer.written().toString('hex')).toBe(golden.replaceAll(' ', ''));
  writer.utf8('result');
  expect(readTreeMessage(writer.written())).toEqual({ message, result: Buffer.from('result') });
});

test.each([0, 1, 2, 3, 4])('the entry of a sub-task keeps its priority %i', (priority) => {
  const entry = encodeEntry({ ...entryHead(Kind.task, priority), flags: Flag.child }, Buffer.alloc(0));
  expect([entry[9], entryPriority(entry, 0), entryFlags(entry, 0)]).toEqual([
    priority + 8,
    priority,
    Flag.child,
  ]);
});

test('a ledger and a released slot match their golden bytes', () => {
  const writer = {
    session: '0000000100000002',
    delivery: 3,
    epoch: 4,
    attempt: 5,
    writes: 6,
    isWaiting: true,
  };
  const extensions = { writer, ledger: Buffer.of(8, 7) };
  const bytes = encodeExtensions(extensions);
  const golden = '02 14000000 0100000002000000 0300 04000000 0500 06000000 07 00000000 06 02000000 0807';
  expect(bytes.toString('hex')).toBe(golden.replaceAll(' ', ''));
  expect(decodeExtensions(bytes)).toEqual(extensions);
});

test('a ledger is the same for its own codec and for the generated one', () => {
  const node = {
    number: 1,
    parent: 0,
    mailbox: 'type:ü',
    id: 'i'.repeat(256),
    type: '',
    detached: false,
    shard: 0,
    cost: 0,
    costReported: false,
    outcome: 0,
  };
  const full = {
    ...node,
    ...{ number: 300, parent: 2, type: 't', detached: true, shard: 15, costReported: true, outcome: 3 },
    ...{ replays: 4, questionNumber: 5, questionEvent: 6, keepsResult: true },
  };
  const times = { acceptedAt: 1e12, startedAt: 2e12, finishedAt: 3e12 };
  const running = { reported: 7, reserved: 8, version: 9 };
  const ledger = {
    reportedCost: 0,
    replays: 2,
    nodes: [
      { ...node, acceptedAt: 0, startedAt: 0, finishedAt: 0 },
      { ...full, ...times, cost: 2 ** 40, running },
    ],
  };
  const message = fromBinary(TreeLedgerSchema, encodeLedger(ledger));
  expect(message).toMatchObject({ reportedCost: 0n, replays: 2 });
  expect(message.nodes[1]).toMatchObject({
    ...full,
    cost: 2n ** 40n,
    acceptedAtMs: BigInt(1e12),
    startedAtMs: BigInt(2e12),
    finishedAtMs: BigInt(3e12),
    running: { reported: 7n, reserved: 8n, version: 9 },
  });
  expect(decodeLedger(toBinary(TreeLedgerSchema, message))).toEqual(ledger);
});

test.each([
  ['a name that is not UTF-8', '1203 1a01ff'],
  ['a number as a text', '1203 0a0101'],
  ['a truncated node', '1205 0801'],
])('a ledger with %s is invalid', (_, hex) => {
  expect(() => decodeLedger(Buffer.from(hex.replaceAll(' ', ''), 'hex'))).toThrow(/malformed/);
});

test('the parent of a task is the same for its own codec and for the generated one, also if it occurs twice', () => {
  const names = { mailbox: 'a', id: 'ü', rootMailbox: 'b', rootId: 'r'.repeat(256) };
  const parent = {
    ...names,
    detached: true,
    depth: 3,
    answersQuestions: true,
    replays: 4,
    placement: 5,
    privateId: true,
    hasKey: true,
    key: 'a.pdf',
    duplicateOnly: true,
    noBudget: true,
  };
  const writer = new ByteWriter();
  writeParent(writer, parent);
  writeParent(writer, { ...EMPTY_PARENT, id: 'last' });
  const bytes = writer.written();
  expect(fromBinary(TaskSchema, bytes).parent).toEqual(create(TaskParentSchema, { ...parent, id: 'last' }));
  expect(readTaskParent(bytes, 0, bytes.length)).toEqual({ ...parent, id: 'last' });
  expect([
    ...Object.keys(EMPTY_PARENT),
    'cleanupOn',
    'onlyIfExists',
    'hasKey',
    'key',
    'duplicateOnly',
  ]).toEqual(TaskParentSchema.fields.map(({ localName }) => localName));
});

test('the messages and the ledger of replay version 2 keep their bytes', () => {
  const [root, task] = [
    { mailbox: 'm', id: 'r' },
    { mailbox: 'm', id: 't' },
  ];
  const end = { outcome: 2, cost: 0, costReported: false, startedAt: 0, finishedAt: 0, recipient: '' };
  const messages = [
    { kind: 'wake', root },
    { kind: 'await', root, parent: task, ids: ['a', 'b'] },
    { kind: 'ended', root, task, ...end, run: { hasSteps: true, privateId: false, firstAcceptedAt: 2 } },
  ].map((message) => {
    const writer = new ByteWriter();
    writeTreeMessage(writer, message);
    expect(readTreeMessage(writer.written()).message).toEqual(message);
    return writer.written().toString('hex');
  });
  expect(messages).toEqual([
    '0501006d010072',
    '0401006d01007201006d01007402000000010061010062',
    `0601006d01007201006d01007402${'00'.repeat(27)}01000000000000000040`,
  ]);
  const bytes = Buffer.from('40004805120e0801980101a00101a80107b00101', 'hex');
  const node = { number: 1, isAwaited: true, hasSteps: true, firstAcceptedAt: 7, mayRestart: true };
  expect(decodeLedger(bytes)).toMatchObject({ awaitsSubtasks: false, earlierCost: 5, nodes: [node] });
  expect(Buffer.from(encodeLedger(decodeLedger(bytes)))).toEqual(bytes);
});
