import { describe, expect, test } from '@jest/globals';
import { EXPIRED } from '../../../../src/core/requeue-cause.ts';
import { ShardState } from '../../../../src/core/shard/state.ts';
import { Flag, Kind, orderOf } from '../../../../src/core/shard/task-table.ts';
import { encodeEntry } from '../../../../src/wire/records/entry.ts';
import type { Entry, EntryHead } from '../../../../src/wire/records/entry.ts';
import type { OwnerOperations } from '../../../../src/wire/records/owner-record.ts';
import { checkpointOf, readOwner, readOwnerHead } from '../../../../src/wire/records/owner-record-reader.ts';
import { OwnerRecordWriter } from '../../../../src/wire/records/owner-record-writer.ts';
import { readTasks, TasksRecordWriter } from '../../../../src/wire/records/tasks-record.ts';
import { Entry as EntryReader } from '../../../../src/wire/records/entry.ts';
import { TextCache } from '../../../../src/wire/codec/text-cache.ts';
import { ByteWriter } from '../../../../src/wire/codec/bytes.ts';
import { Flow, GatewayOps } from '../../../../src/wire/peer/gateway-ops.ts';
import type { GatewayVisitor } from '../../../../src/wire/peer/gateway-ops.ts';
import type { LeaseId } from '../../../../src/wire/native/frames/lease.ts';
import { OwnerOps } from '../../../../src/wire/peer/owner-ops.ts';
import type { OwnerVisitor } from '../../../../src/wire/peer/owner-ops.ts';
import type { OpsSink } from '../../../../src/wire/peer/ops.ts';
import { HubError } from '../../../../src/std/errors.ts';
import { StateFeeder } from '../../../support/fixtures/shard.ts';
import { decodeExtensions, encodeExtensions } from '../../../../src/wire/records/task-snapshot.ts';

/** Stored records of version 1. The previous release must read new records, so only their version may differ from these. */
const OWNER =
  '4f0101cdab00000300000004000000000000c585317a420d0c0000006120636865636b706f696e7401040302010807060501' +
  '0000000700000000000100090000000400000002010100000007000000000001000900000004000000030100000008000000' +
  '0000000009000000050000000407000000000001000900000004000000020000401fc585317a420105070000000000010009' +
  '0000000400000002000007006e6f206c75636b01060700000000000100090000000400000007020000000100610100620400' +
  '706c616e3a0000000000000000030705010000000200000003000000040000000403020108070605000000a2941a7d420000' +
  '80330da67b426120626f647908080000000000000009000000030000000700706c616e6e65720400706c616e00008056febc' +
  '7842020300000000000000000000000000000000000104030201080706050107006e6f206c75636b000000c585317a423a00' +
  '00000000000000030705010000000200000003000000040000000403020108070605000000a2941a7d42000080330da67b42' +
  '6120626f647909020000000000000026400b007265706c793a61736b657200003a0000000000000000030705010000000200' +
  '000003000000040000000403020108070605000000a2941a7d42000080330da67b426120626f64790a020000000000000026' +
  '400b020069640700706c616e6e65720400706c616e050061736b65720c020069640700706c616e6e657202';
const PART = '4f0100cdab00000300000004000000000000c585317a420e0200070006000000612070617274';
const TASKS =
  '54010200cdab0000000000c585317a428c000000040001003a00000000000100000307050100000002000000030000000400' +
  '00000403020108070605000000a2941a7d42000080330da67b426120626f64793a0000000200030000030705010000000200' +
  '000003000000040000000403020108070605000000a2941a7d42000080330da67b426120626f64790700706c616e6e657204' +
  '00706c616e0b007265706c793a61736b657200000500010001000000000000002840';

const REPEAT =
  '4f0200cdab00000300000004000000000000c585317a420f07000000000001000900000004000000000000c585317a420000a6d3' +
  '85317a42';

const HEAD: EntryHead = {
  kind: Kind.task,
  priority: 3,
  flags: Flag.wantsResult,
  maxAttempts: 5,
  hash: Uint32Array.of(1, 2, 3, 4),
  originHigh: 0x0102_0304,
  originLow: 0x0506_0708,
  deadline: 2_000_000_000_000,
  notBefore: 1_900_000_000_000,
};
const BODY = Buffer.from('a body');
const ENTRY = encodeEntry(HEAD, BODY);
const SESSION = '0102030405060708';
const FIRST = orderOf(7, 1);
const SECOND = orderOf(8, 0);
const DEAD_LETTER = { reason: 'attempts', error: 'no luck', at: 1_800_000_000_000 } as const;
const COPIED = {
  order: SECOND,
  tag: 9,
  slot: 3,
  mailbox: 'planner',
  type: 'plan',
  accepted: 1_700_000_000_000,
  attempts: 2,
  deliveries: 3,
  notBefore: 0,
  deadline: 0,
  flags: 1,
  session: SESSION,
  deadLetter: DEAD_LETTER,
};

type Level3Operation = 'events' | 'suspend' | 'resume' | 'retain' | 'copyRecord' | 'archived' | 'admit';

/** One of each operation. A new operation needs a new feature level, and its own golden bytes. */
const LEVEL_1: Readonly<
  Record<Exclude<keyof OwnerOperations, 'repeat' | 'direct' | 'erased' | Level3Operation>, readonly unknown[]>
> = {
  checkpoint: [Buffer.from('a checkpoint'), 0, 1],
  lease: [SESSION, FIRST, 9, 4, false],
  finish: [FIRST, 9, 4, 1],
  drop: [SECOND, 9, 5],
  release: [FIRST, 9, 4, 2, 1_800_000_000_500, true, 0],
  deadLetter: [FIRST, 9, 4, 2, 'attempts', 'no luck', true],
  redrive: [FIRST, 9, 4],
  fanout: [['a', 'b'], 'plan', ENTRY],
  copy: [COPIED, ENTRY],
  post: [{ destination: 2, number: 11, mailbox: 'reply:asker', type: '', entry: ENTRY }],
  forwarded: [2, 11],
  expect: ['id', 'planner', 'plan', 'asker'],
  resolved: ['id', 'planner', 2],
};
const OPERATIONS = Object.entries(LEVEL_1);

/** A stored record with the version that new records have. */
const asWritten = (hex: string): string => `${hex.slice(0, 2)}03${hex.slice(4)}`;

describe('records of version 1', () => {
  test('owner records match their golden bytes', () => {
    const writer = new OwnerRecordWriter();
    const to = writer as unknown as Record<string, (...values: readonly unknown[]) => void>;
    for (const [operation, values] of OPERATIONS) to[operation]!(...values);
    const written = writer.finishRecord(0xabcd, { revision: 3, counter: 4 }, 1_800_000_000_000, true);
    expect(written.toString('hex')).toBe(asWritten(OWNER));

    const read: unknown[] = [];
    const reader = Object.fromEntries(
      OPERATIONS.map(([operation]) => [operation, (...values: unknown[]) => read.push([operation, values])]),
    );
    const record = Buffer.from(OWNER, 'hex');
    expect(readOwnerHead(record)).toEqual({
      tag: 0xabcd,
      epoch: { revision: 3, counter: 4 },
      now: 1_800_000_000_000,
      beginsEpoch: true,
    });
    readOwner(record, new TextCache(), reader as unknown as OwnerOperations);
    expect(read).toEqual(OPERATIONS);
  });

  test.each<[string, (to: OwnerOperations, isMarked: boolean) => void]>([
    [
      'released tasks',
      (to, isMarked) => to.release(FIRST, 9, 4, 2, 0, true, isMarked ? Flag.lost | Flag.suspect : 0),
    ],
    ['resumed leases', (to, isMarked) => to.lease(SESSION, FIRST, 9, 4, isMarked)],
  ])('owner records mark %s only in the slot, which is a hint', (_, write) => {
    const written = (isMarked: boolean): Buffer => {
      const writer = new OwnerRecordWriter();
      write(writer, isMarked);
      return writer.finishRecord(1, { revision: 3, counter: 4 }, 0, false);
    };
    const [plain, marked] = [written(false), written(true)];
    const slotAt = plain.findIndex((byte, index) => byte !== marked[index]) - 3;
    expect(plain.readUInt32LE(slotAt)).toBe(4);
    const outdated = marked.readUInt32LE(slotAt);
    marked.writeUInt32LE(4, slotAt);
    expect(marked).toEqual(plain);

    const state = new ShardState(1);
    const slot = new StateFeeder(state).task();
    expect(state.find(state.tasks.order[slot]!, state.tasks.tag[slot]!, outdated)).toBe(slot);
  });

  test('a checkpoint in parts matches its golden bytes', () => {
    const writer = new OwnerRecordWriter();
    writer.checkpoint(Buffer.from('a part'), 2, 7);
    const written = writer.finishRecord(0xabcd, { revision: 3, counter: 4 }, 1_800_000_000_000, false);
    expect(written.toString('hex')).toBe(asWritten(PART));
    expect(checkpointOf(Buffer.from(PART, 'hex'))).toEqual([Buffer.from('a part'), 2, 7]);
  });

  test('task records match their golden bytes', () => {
    const writer = new TasksRecordWriter();
    writer.add('planner', 'plan', HEAD, BODY, 0, BODY.length);
    writer.forward(5, 12, [{ mailbox: 'reply:asker', type: '', entry: ENTRY }]);
    expect(writer.finish(0xabcd, 1_800_000_000_000).toString('hex')).toBe(asWritten(TASKS));

    const read: unknown[] = [];
    readTasks(Buffer.from(TASKS, 'hex'), new EntryReader(), new TextCache(), {
      begin: (...values) => read.push(values),
      entry: ({ a, b, c, d, deadline, notBefore }: Entry, ...values) =>
        read.push([a, b, c, d, deadline, notBefore, ...values]),
    });
    const hash = [1, 2, 3, 4, 2_000_000_000_000, 1_900_000_000_000];
    expect(read).toEqual([
      [0xabcd, 1_800_000_000_000, 2, ['planner', 'plan', 'reply:asker', '']],
      [...hash, 0, expect.any(Number), expect.any(Number)],
      [...hash, 1, 5, 12],
    ]);
  });
});

describe('records of version 2', () => {
  test('the repeat operation matches its golden bytes', () => {
    const writer = new OwnerRecordWriter();
    writer.repeat(FIRST, 9, 4, 1_800_000_000_000, 1_800_000_060_000);
    const written = writer.finishRecord(0xabcd, { revision: 3, counter: 4 }, 1_800_000_000_000, false);
    expect(written.toString('hex')).toBe(asWritten(REPEAT));
    const read: unknown[] = [];
    const to = { repeat: (...values: unknown[]) => read.push(values) } as unknown as OwnerOperations;
    readOwner(Buffer.from(REPEAT, 'hex'), new TextCache(), to);
    expect(read).toEqual([[FIRST, 9, 4, 1_800_000_000_000, 1_800_000_060_000]]);
  });
});

describe('records of version 3', () => {
  const writer = { session: SESSION, delivery: 2, epoch: 3, attempt: 1, writes: 4 };
  const change = { events: Buffer.from('events'), writer, state: Buffer.from('state') };
  const extensions = encodeExtensions({ ...change, isSuspended: true });
  const added: Record<Level3Operation | 'copy' | 'erased', readonly unknown[]> = {
    events: [FIRST, 9, 4, change],
    suspend: [FIRST, 9, 4, 2],
    resume: [FIRST, 9, 4],
    retain: [FIRST, 9, 4, { mailbox: 'planner', id: 'id', startedAt: 1_800_000_000_000, result: BODY }],
    copyRecord: [{ mailbox: 'planner', id: 'id', sequence: 7, bytes: BODY }],
    archived: ['planner', 'id', 7],
    admit: [FIRST, 9, 4],
    erased: [Uint32Array.of(1, 2, 3, 4)],
    copy: [{ ...COPIED, extensions }, ENTRY],
  };
  const golden: Record<string, string> = {
    events:
      '10070000000000010009000000040000002e00000001060000006576656e747302140000000403020108070605020003' +
      '00000001000400000003050000007374617465',
    suspend: '11070000000000010009000000040000000200',
    resume: '1207000000000001000900000004000000',
    retain:
      '13070000000000010009000000040000000700706c616e6e657202006964000000c585317a42060000006120626f6479',
    copyRecord: '140700706c616e6e657202006964070000000000060000006120626f6479',
    admit: '1607000000000001000900000004000000',
    erased: '1801000000020000000300000004000000',
    archived: '150700706c616e6e657202006964070000000000',
    copy:
      '08080000000000000009000000030000000700706c616e6e65720400706c616e00008056febc78420203000000000000' +
      '00000000000000000000000104030201080706058107006e6f206c75636b000000c585317a4233000000010600000065' +
      '76656e7473021400000004030201080706050200030000000100040000000305000000737461746504000000003a0000' +
      '000000000000030705010000000200000003000000040000000403020108070605000000a2941a7d42000080330da67b' +
      '426120626f6479',
  };

  test.each(Object.entries(added))('%s has version 3, and matches its golden bytes', (operation, values) => {
    const record = new OwnerRecordWriter();
    (record[operation as Level3Operation] as (...values: readonly unknown[]) => void)(...values);
    const written = record.finishRecord(1, { revision: 1, counter: 1 }, 0, false);
    expect(written[1]).toBe(3);
    expect(written.subarray(23).toString('hex')).toBe(golden[operation]);
    const read: unknown[] = [];
    const to = { [operation]: (...got: unknown[]) => read.push(got) };
    readOwner(written, new TextCache(), to as unknown as OwnerOperations);
    expect(read).toEqual([values]);
  });

  test('an unknown extension stops the reader, which would otherwise lose it', () => {
    expect(() => decodeExtensions(Buffer.of(99, 0, 0, 0, 0))).toThrow(/later version/);
  });
});

describe('direct entries', () => {
  test('a direct entry has the bytes of a post with the number 0', () => {
    const writer = new OwnerRecordWriter();
    const finish = () => writer.finishRecord(1, { revision: 1, counter: 1 }, 1, false);
    writer.direct('reply:asker', 'plan', ENTRY);
    const direct = finish();
    writer.post({ destination: 0, number: 0, mailbox: 'reply:asker', type: 'plan', entry: ENTRY });
    expect(direct).toEqual(finish());
  });
});

/** The golden bytes of the relay protocol: gateway brokers send session operations, and owners deliveries. */
const GATEWAY_BYTES =
  '0101000000040302010807060502000000080000006120636c69656e7402010000000200000007000000706c616e6e657203' +
  '0003000000616e6e0104000000050000000100000004000000706c616e01000000020000006964000000c585317a42030100' +
  '0000020000000401000000020000000300000005010000000106030004000000000005000000070100000002000000060000' +
  '006120626f647908010000000300010009000000070000000000040005000000060000000700000009010000000600000061' +
  '20626f64790a01000000030002000000010000000300010009000000070000000000040005000000060000000c0100000002' +
  '000000030000000b01000000010d01000000';
const OWNER_OPS_BYTES =
  '010100000002000000030300000000c585317a42030001000900000007000000000004000500000006000000060000006120' +
  '626f647902010000000300020000000301000000030001000900000007000000000004000500000006000000040100000003' +
  '0001000900000007000000000004000500000006000000050100000003000100090000000700000000000400050000000600' +
  '00000900000063616e63656c6c65640601000000060000006120626f64790702000000030000000802000000080800000008' +
  '000000746f6f206d756368000000000d0000006c696d6974732e77696e646f770901000000020000000a0100000002000000';
const LEASE: LeaseId = { shard: 3, order: FIRST, tag: 9, delivery: 4, epoch: 5, slot: 6 };
const MESSAGE = [BODY, 0, BODY.length];
const ATTACHMENT = {
  number: 2,
  mailbox: 'planner',
  shard: 3,
  agent: 'ann',
  listener: true,
  window: 4,
  maxWindow: 5,
  types: ['plan'],
  taskIds: ['id'],
  attachedAt: 1_800_000_000_000,
};
const GATEWAY: Readonly<Record<Exclude<keyof GatewayVisitor, 'write'>, readonly unknown[]>> = {
  session: [1, { id: SESSION, incarnation: 2, client: 'a client' }],
  attach: [1, ATTACHMENT],
  detach: [1, 2],
  window: [1, 2, 3],
  flow: [1, Flow.paused],
  reported: [3, 4, 5],
  settle: [1, 2, ...MESSAGE],
  extend: [1, LEASE, 7],
  progress: [1, ...MESSAGE],
  reconcile: [1, 3, 2, [LEASE]],
  taken: [1, 2, 3],
  endSession: [1, EXPIRED],
  moved: [1],
};
const REFUSAL = new HubError('exhausted', 'too much', { limit: 'limits.window', retryAfterMs: 8 });
const DELIVERY = {
  attachment: 2,
  lease: LEASE,
  attempt: 3,
  acceptedMs: 1_800_000_000_000,
  isResult: true,
  bytes: BODY,
  start: 0,
  end: BODY.length,
};
const OWNERS: Readonly<Record<keyof OwnerVisitor, readonly unknown[]>> = {
  deliver: [1, DELIVERY],
  reconciled: [1, 3, 2],
  ended: [1, LEASE],
  kept: [1, LEASE],
  abort: [1, LEASE, 'cancelled'],
  progress: [1, ...MESSAGE],
  settled: [2, 3],
  refused: [2, REFUSAL],
  attached: [1, 2],
  replaced: [1, 2],
};

// Incompatible brokers break their links: tasks stall, and some are delivered twice.
test.each([
  ['a gateway broker', GatewayOps, GATEWAY, GATEWAY_BYTES],
  ['an owner', OwnerOps, OWNERS, OWNER_OPS_BYTES],
])(
  'the operations of %s match their golden bytes, as a rolling upgrade requires',
  (_, Ops, operations, golden) => {
    const writer = new ByteWriter(64);
    const ops = new (Ops as new (sink: OpsSink) => object)({ writer, touch() {} });
    for (const [name, values] of Object.entries(operations))
      (ops as Record<string, (...values: readonly unknown[]) => void>)[name]!(...values);
    expect(writer.take().toString('hex')).toBe(golden);
  },
);
