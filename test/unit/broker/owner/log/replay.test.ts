import { describe, expect, test } from '@jest/globals';
import { Replayer } from '../../../../../src/broker/owner/log/replay.ts';
import type { StateListener } from '../../../../../src/broker/owner/log/state-listener.ts';
import { idKey } from '../../../../../src/std/hash/id-hash.ts';
import { Outcome, ShardState } from '../../../../../src/core/shard/state.ts';
import { Flag, Kind, orderOf } from '../../../../../src/core/shard/task-table.ts';
import { encodeEntry, type EntryHead } from '../../../../../src/wire/records/entry.ts';
import { taskHash } from '../../../../../src/wire/native/tasks/task-scan.ts';
import { movedEntry } from '../../../../../src/wire/records/moved-entry.ts';
import { OwnerRecordWriter } from '../../../../../src/wire/records/owner-record-writer.ts';
import { TasksRecordWriter } from '../../../../../src/wire/records/tasks-record.ts';
import { encodeLedger } from '../../../../../src/wire/records/tree-ledger.ts';
import { readTreeNode } from '../../../../../src/wire/records/tree-node.ts';
import { TextCache } from '../../../../../src/wire/codec/text-cache.ts';
import fc from '../../../../support/fast-check.ts';
import { History } from '../../../../support/fixtures/history.ts';
import { difference, snapshot } from '../../../../support/sim/checkers/snapshot.ts';

const TAG = 7;
const KEY = idKey('');

function head(id: string, kind: number = Kind.task): EntryHead {
  const hash = new Uint32Array(4);
  taskHash(KEY, 'planner', id, hash);
  const times = { deadline: 0, notBefore: 0 };
  return { kind, priority: 1, flags: 0, maxAttempts: 0, hash, originHigh: 0, originLow: 0, ...times };
}

/** A record of tasks for `planner` with these ids. */
function tasks(...ids: readonly string[]): Buffer {
  const writer = new TasksRecordWriter();
  for (const id of ids) writer.add('planner', 'ocr', head(id), Buffer.from(id), 0, id.length);
  return writer.finish(TAG, 1000);
}

function ownerRecord(write: (record: OwnerRecordWriter) => void, counter = 1): Uint8Array {
  const record = new OwnerRecordWriter();
  write(record);
  return record.finishRecord(TAG, { revision: 0, counter }, 1000, false);
}

class Reader {
  readonly state = new ShardState(2);
  readonly replayer = new Replayer(this.state, new TextCache(64), KEY);
  readonly events: string[] = [];

  /** Ends the replay, and records the listener's calls. */
  live(): void {
    const note =
      (what: string) =>
      (...details: number[]): void => {
        this.events.push([what, ...details].join(' '));
      };
    const listener: StateListener = {
      arrived: note('arrived'),
      migratedIn: note('moved here'),
      queued: note('queued'),
      broadcast: note('broadcast'),
      leased: note('leased'),
      deadLettered: note('died'),
      removing: note('ending'),
      duplicate: note('duplicate'),
      admitted: note('admitted'),
      posted: note('posted'),
      epochBegan: note('epochBegan'),
    };
    this.replayer.goLive(listener);
  }
}

describe('replay', () => {
  test('a replay of the retained log gives the live state, after any truncations, copies and takeovers', () => {
    fc.assert(
      fc.property(fc.nat(), fc.integer({ min: 1, max: 150 }), (seed, steps) => {
        const history = new History(seed);
        for (let step = 0; step < steps; step++) history.step();
        const different = difference(snapshot(history.reference.state), snapshot(history.replay()));
        if (different !== undefined) throw new Error(different);
      }),
      { numRuns: 300, endOnFailure: true },
    );
  }, 120_000);

  test.each([
    ['a migrated sub-task is added', Outcome.cancelled, {}, 1],
    ['a migrated sub-task is added', Outcome.succeeded, {}, 1],
    ['the migrated dead letter of a sub-task is added', Outcome.cancelled, { isDead: true }, 1],
    ['the migrated dead letter of a sub-task is dropped', Outcome.succeeded, { isDead: true }, 0],
    ['a restored sub-task is dropped', Outcome.cancelled, { isRestored: true }, 0],
    ['any other migrated task is dropped', Outcome.cancelled, { flags: 0 }, 0],
  ])('%s if its id has ended with the outcome %i', (_name, outcome, options, count) => {
    const { flags, isDead, isRestored } = { flags: Flag.child, isDead: false, isRestored: false, ...options };
    const reader = new Reader();
    const { replayer, state } = reader;
    reader.live();
    replayer.apply(1, 'tasks', tasks('a'));
    state.finish(state.at(orderOf(1, 0)), outcome);
    const inner = { ...head('a'), flags };
    const deadLetter = isDead ? ({ reason: 'rejected', error: '', at: 1000 } as const) : undefined;
    const task = { ...inner, attempts: 0, deliveries: 1, accepted: 1000, deadLetter, extensions: undefined };
    const entry = movedEntry(task, inner.hash, encodeEntry(inner, Buffer.alloc(0)));
    const message = { mailbox: isDead ? 'dead:planner' : 'planner', type: 'ocr', entry };
    const writer = new TasksRecordWriter();
    if (isRestored) writer.put(message);
    else writer.forward(1, 1, [message]);
    replayer.apply(2, 'tasks', writer.finish(TAG, 1000));
    expect(state.tasks.count).toBe(count);
  });

  test('a record from a former owner changes nothing', () => {
    const { replayer, state } = new Reader();
    replayer.apply(1, 'tasks', tasks('a'));
    replayer.apply(
      2,
      'owner',
      ownerRecord(() => {}, 2),
    );
    replayer.apply(
      3,
      'owner',
      ownerRecord((record) => record.finish(1 * 8192, TAG, 0, 1), 1),
    );
    expect([state.tasks.count, state.epoch.counter, state.ownerSequence]).toEqual([1, 2, 3]);
  });

  test.each([
    ['has the same order number', 1],
    ['may get the same order number', 3],
  ])('the copy of a kept result from a lost record is dropped if a new task %s', (_, lost) => {
    const reader = new Reader();
    const { replayer, state } = reader;
    reader.live();
    replayer.apply(1, 'tasks', tasks('a'));
    const name = { order: lost * 8192, tag: TAG + 1, slot: 0, mailbox: 'dead:reply:planner', type: 'ocr' };
    const past = { accepted: 1000, attempts: 0, deliveries: 1, notBefore: 0, deadline: 0, flags: 0 };
    const deadLetter = { reason: 'retention', error: '', at: 1000 } as const;
    const entry = encodeEntry(head('a', Kind.result), Buffer.from('a'));
    replayer.apply(
      2,
      'owner',
      ownerRecord((record) => record.copy({ ...name, ...past, session: '', deadLetter }, entry)),
    );
    expect([state.tasks.count, state.find(1 * 8192, TAG)]).toEqual([1, 0]);
    expect(reader.events.at(-1)).toBe(`duplicate ${name.order} ${name.tag}`);
    replayer.apply(
      3,
      'owner',
      ownerRecord((record) => record.drop(name.order, name.tag, 0)),
    );
    expect([state.tasks.count, state.undropped.size]).toEqual([1, 0]);
  });

  test('the entries before a corrupt position in a record are applied', () => {
    const { replayer, state } = new Reader();
    const record = tasks('a', 'b');
    record.writeUInt32LE(record.length, 24 + record.readUInt32LE(24));
    expect(() => replayer.apply(1, 'tasks', record)).toThrow(expect.objectContaining({ code: 'corrupt' }));
    expect([state.tasks.count, state.mailboxes.size, state.sequence]).toEqual([1, 1, 1]);
    replayer.apply(2, 'tasks', tasks('b'));
    expect(state.tasks.count).toBe(2);
  });

  test('a ledger change that lacks earlier nodes is ignored only after a lost record', () => {
    const ledger = encodeLedger({ nodes: [{ ...readTreeNode(Buffer.of()), number: 2 }] });
    const change = ownerRecord((record) => {
      record.events(8192, TAG, 0, { ledger });
      record.finish(8193, TAG, 1, 1);
    });
    const countAfter = (second: Uint8Array): number => {
      const { replayer, state } = new Reader();
      replayer.apply(1, 'tasks', tasks('a', 'b'));
      replayer.apply(2, 'tasks', second);
      replayer.apply(3, 'owner', change);
      return state.tasks.count;
    };
    expect(countAfter(Buffer.of())).toBe(1);
    expect(() => countAfter(tasks())).toThrow('out of order');
  });

  test('a replay reports a record that is cut off anywhere, and continues', () => {
    const entry = encodeEntry(head('b'), Buffer.from('b'));
    const operations = ownerRecord((record) => {
      record.direct('planner', 'ocr', entry);
      record.fanout(['ann'], 'ocr', entry);
      record.events(8192, TAG, 0, { state: Buffer.from('saved') });
    });
    for (const [subject, whole] of [
      ['tasks', tasks('b', 'c')],
      ['owner', operations],
    ] as const) {
      const codes: string[] = [];
      for (let length = 1; length < whole.length; length++) {
        const replayer = new Replayer(new ShardState(2), new TextCache(64), KEY, ({ code }) =>
          codes.push(code),
        );
        replayer.apply(1, 'tasks', tasks('a'));
        replayer.apply(2, subject, whole.subarray(0, length));
      }
      // A cut before one of the three operations leaves a valid record.
      expect(codes).toEqual(Array(whole.length - (subject === 'owner' ? 4 : 1)).fill('corrupt'));
    }
  });

  test('an empty record from a repair is skipped', () => {
    const { replayer, state } = new Reader();
    replayer.apply(1, 'tasks', tasks('a'));
    replayer.apply(2, 'tasks', new Uint8Array(0));
    expect([state.tasks.count, state.sequence]).toEqual([1, 2]);
  });
});

describe('a record from a later version in a truncated log', () => {
  const later = tasks('b');
  later[1] = 0xff;
  const unreadable = tasks('a');
  unreadable.writeUInt32LE(unreadable.length, 24 + unreadable.readUInt32LE(24));
  const refusal = expect.objectContaining({ code: 'precondition' });

  test('a record from a later version is reported even after a corrupt record', () => {
    const reported: unknown[] = [];
    const replayer = new Replayer(new ShardState(2), new TextCache(64), KEY, ({ code }, at) =>
      reported.push(at, code),
    );
    replayer.apply(5, 'tasks', unreadable);
    replayer.apply(6, 'tasks', later);
    replayer.apply(
      7,
      'owner',
      ownerRecord(() => {}),
    );
    expect(reported).toEqual([5, 'corrupt', 6, 'precondition']);
  });

  test('a record from a later version is reported even if the replay ends before the next owner record', () => {
    const reader = new Reader();
    reader.replayer.apply(5, 'tasks', later);
    expect(() => reader.live()).toThrow(refusal);
  });
});

describe('StateListener', () => {
  test('the listener is notified of live records, and not of replayed ones', () => {
    const reader = new Reader();
    reader.replayer.apply(1, 'tasks', tasks('a'));
    reader.live();
    reader.replayer.apply(2, 'tasks', tasks('b', 'a'));
    const name = [1 * 8192, TAG, 0] as const;
    const { replayer } = reader;
    replayer.apply(
      3,
      'owner',
      ownerRecord((record) => record.lease('00000000000000a1', ...name, false)),
    );
    replayer.apply(
      4,
      'owner',
      ownerRecord((record) => record.release(...name, 1, 0, true, 0)),
    );
    replayer.apply(
      5,
      'owner',
      ownerRecord((record) => record.deadLetter(...name, 1, 'attempts', '', true)),
    );
    replayer.apply(
      6,
      'owner',
      ownerRecord((record) => record.redrive(...name)),
    );
    replayer.apply(
      7,
      'owner',
      ownerRecord((record) => record.finish(...name, 1)),
    );
    expect(reader.events).toEqual([
      'arrived 1',
      `duplicate ${2 * 8192 + 1} ${TAG}`,
      'epochBegan',
      'leased 0',
      'queued 0',
      'died 0',
      'ending 0',
      'queued 0',
      'ending 0',
    ]);
  });

  test('the listener is notified of replayed duplicates that the former owner did not drop', () => {
    const reader = new Reader();
    const { replayer } = reader;
    replayer.apply(1, 'tasks', tasks('a', 'a', 'a'));
    replayer.apply(
      2,
      'owner',
      ownerRecord((record) => record.drop(8192 + 1, TAG, 0)),
    );
    reader.live();
    expect(reader.events).toEqual([`duplicate ${8192 + 2} ${TAG}`]);
  });

  test('an outbox message that was forwarded twice arrives once', () => {
    const reader = new Reader();
    reader.live();
    const entry = encodeEntry(head('result', Kind.result), Buffer.from('result'));
    for (let sequence = 1; sequence <= 2; sequence++) {
      const writer = new TasksRecordWriter();
      writer.forward(1, 1, [{ mailbox: 'reply:planner', type: '', entry }]);
      reader.replayer.apply(sequence, 'tasks', writer.finish(TAG, 1000));
    }
    expect(reader.events).toEqual(['arrived 0', `duplicate ${2 * 8192} ${TAG}`]);
  });

  test('each copy of a broadcast is found in its mailbox by the id of the broadcast', () => {
    const { replayer, state } = new Reader();
    const broadcast = head('news', Kind.broadcast);
    taskHash(KEY, '*', 'news', broadcast.hash);
    const entry = encodeEntry(broadcast, Buffer.from('news'));
    replayer.apply(
      1,
      'owner',
      ownerRecord((record) => record.fanout(['planner', 'coder'], 'ocr', entry)),
    );
    const hash = new Uint32Array(4);
    const slots = ['planner', 'coder'].map((mailbox) => {
      taskHash(KEY, mailbox, 'news', hash);
      return state.dedup.slot(state.dedup.find(hash[0]!, hash[1]!, hash[2]!, hash[3]!));
    });
    expect(slots.map((slot) => state.mailboxes.name(state.tasks.mailbox[slot]!))).toEqual([
      'planner',
      'coder',
    ]);
    expect(slots.map((slot) => state.tasks.kind[slot])).toEqual([Kind.task, Kind.task]);
  });
});
