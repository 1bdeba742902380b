/** Which stored items a sweep deletes. */
import type { MessageInitShape } from '@bufbuild/protobuf';
import { create, toBinary } from '@bufbuild/protobuf';
import { describe, expect, test } from '@jest/globals';
import { digestList } from '../../../../src/core/erasure/digest.ts';
import type { Ancestor } from '../../../../src/core/erasure/lineage.ts';
import { lineageBelow, MAX_FINGERPRINTS } from '../../../../src/core/erasure/lineage.ts';
import type { Selector } from '../../../../src/core/erasure/selector.ts';
import { hashSelector } from '../../../../src/core/erasure/selector.ts';
import type { Item, Sweep } from '../../../../src/core/erasure/sweep.ts';
import { Sweeper } from '../../../../src/core/erasure/sweeper.ts';
import { qualified, WEBHOOKS_NAMESPACE } from '../../../../src/core/namespace.ts';
import { Kind } from '../../../../src/core/shard/task-table.ts';
import { ByteWriter } from '../../../../src/wire/codec/bytes.ts';
import { itemOfEntry, itemOfResult, itemOfTask } from '../../../../src/wire/erasure/items.ts';
import { ResultSchema, TaskSchema } from '../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { ERASED } from '../../../../src/wire/native/tasks/result.ts';
import { withoutLabels, writeLabels } from '../../../../src/wire/native/tasks/task-labels.ts';
import { readLineage, writeLineage } from '../../../../src/wire/native/tasks/task-lineage.ts';
import { encodeEntry, entryHead } from '../../../../src/wire/records/entry.ts';
import { movedEntry } from '../../../../src/wire/records/moved-entry.ts';
import { writeTreeMessage } from '../../../../src/wire/records/tree-message.ts';

type Task = MessageInitShape<typeof TaskSchema>;

const headers = { user: 'ann' };
const ANN: Selector = { kind: 'header', name: 'user', value: 'ann' };
const named = (mailbox: string, id: string): Selector => ({ kind: 'task', mailbox, id });
const below = (id: string, rootId = id) => ({ mailbox: 'm', id, rootMailbox: 'm', rootId });
const bytesOf = (fields: Task) => toBinary(TaskSchema, create(TaskSchema, { to: 'm', ...fields }));

function task(fields: Task, state: Partial<Parameters<typeof itemOfTask>[1]> = {}): Item {
  const defaults = { mailbox: fields.to ?? 'm', sealed: undefined, nodes: [], atMs: 100, isUnfinished: true };
  return itemOfTask(bytesOf(fields), { ...defaults, ...state });
}

function storedResult(of: Task, isCopy = false): Buffer {
  const writer = new ByteWriter();
  writeLabels(writer, bytesOf(of), isCopy);
  writer.bytes(
    toBinary(ResultSchema, create(ResultSchema, { taskId: of.id, to: 'm', contextId: of.contextId })),
  );
  return writer.take();
}

const result = (of: Task, isCopy = false): Item => itemOfResult(storedResult(of, isCopy))!;

/** Sweeps like an erasure, with `size` digests per sweep. Returns the ids of the items that stay. */
function remaining(selector: Selector, items: Item[], more: Partial<Sweep>, size: number): string[] {
  const known = new Set<string>();
  for (let round = 0; round < 6; round++) {
    const digests = [...known];
    for (let at = 0; at === 0 || at < digests.length; at += size) {
      const recorded = digestList(digests.slice(at, at + size));
      const sweep = {
        namespace: '',
        selector: hashSelector(selector, 's'),
        untilMs: 0,
        recorded,
        deletes: true,
      };
      const sweeper = new Sweeper([{ ...sweep, ...more }]);
      items = items.filter((item) => !sweeper.visit(item));
      const [findings] = sweeper.swept.findings;
      for (const digest of [...findings.tasks.map((one) => one.digest), ...findings.items]) known.add(digest);
    }
  }
  return items.map((item) => item.task.id);
}

const lineageOf = (parent: Partial<Ancestor>) =>
  lineageBelow({ mailbox: 'm', id: 'a', contextId: '', headers: {}, ...parent }, undefined);
const child = (id: string, parent: Partial<Ancestor>): Item => ({
  ...task({ id, parent: below(parent.id ?? 'a') }),
  lineage: lineageOf(parent),
});
const RUN = 's@2026-01-01T00:00:00Z';

const ledger = (...ids: string[]) => ids.map((id, at) => ({ mailbox: 'm', id, number: at + 1, parent: at }));
const webhook = { id: 'w', type: 'webhook:default', headers: { mailbox: 'm', task: 'a' } };

test.each<[string, Selector, Item[], string[], Partial<Sweep>]>(
  [
    ['a header', ANN, [task({ id: 'a', headers }), task({ id: 'b', headers: { other: 'ann' } })], ['b']],
    [
      'a conversation',
      { kind: 'conversation', contextId: 'c' },
      [task({ id: 'a', contextId: 'c' }), result({ id: 'b', contextId: 'c' }), task({ id: 'd' })],
      ['d'],
    ],
    ['a name, in its mailbox only', named('m', 'a'), [task({ id: 'a' }), task({ id: 'a', to: 'n' })], ['a']],
    [
      'one namespace only',
      ANN,
      [task({ id: 'a', headers, to: qualified('acme', 'm') }), task({ id: 'b', headers })],
      ['b'],
      { namespace: 'acme' },
    ],
    [
      'descendants, also detached ones',
      ANN,
      [
        task({ id: 'a', headers }),
        task({ id: 'b', parent: { ...below('a'), detached: true } }),
        result({ id: 'c', parent: below('b') }),
      ],
      [],
    ],
    [
      'no ancestor and no sibling',
      ANN,
      [
        task({ id: 'r' }),
        task({ id: 'a', headers, parent: below('r') }),
        task({ id: 'b', parent: below('r') }),
      ],
      ['r', 'b'],
    ],
    [
      'a descendant whose parent only a ledger names',
      ANN,
      [
        task({ id: 'r' }, { nodes: ledger('a', 'b', 'c') }),
        result({ id: 'a', headers, parent: below('r') }),
        task({ id: 'c', parent: below('b', 'r') }),
      ],
      ['r'],
    ],
    [
      'no task that has only the id of a descendant',
      ANN,
      [
        task({ id: 'a', headers }, { nodes: ledger('b', 'c') }),
        task({ id: 'b' }),
        task({ id: 'c', parent: below('other') }),
      ],
      ['b', 'c'],
    ],
    [
      'a result that lacks the header of its task',
      ANN,
      [
        task({ id: 'a', headers, parent: below('p', 'r') }),
        result({ id: 'a', parent: { rootMailbox: 'm', rootId: 'r' } }),
      ],
      [],
    ],
    [
      'the runs of a schedule',
      named('m', 's'),
      [task({ id: 's@2026-01-01T00:00:00Z' }), task({ id: 's@home' })],
      ['s@home'],
    ],
    [
      'the copies of a broadcast that has ended',
      named('*', 'a'),
      [task({ id: 'a', to: '*' }, { mailbox: 'n' }), result({ id: 'a' }, true)],
      [],
    ],
    [
      'the webhook of a task',
      ANN,
      [task({ id: 'a', headers }), task(webhook, { mailbox: qualified(WEBHOOKS_NAMESPACE, 'hooks') })],
      [],
    ],
    [
      'a task with blobs',
      ANN,
      [task({ id: 'a', headers }), task({ id: 'b', parent: below('a') }, { sealed: 'blob' })],
      [],
    ],
    [
      'no later task, except for descendants',
      ANN,
      [
        task({ id: 'a', headers }),
        task({ id: 'b', headers }, { atMs: 300 }),
        task({ id: 'c', parent: below('a') }, { atMs: 300 }),
      ],
      ['b'],
      { untilMs: 200 },
    ],
    [
      'nothing from after the deletion',
      ANN,
      [task({ id: 'a', headers }, { atMs: 300 })],
      ['a'],
      { deletedAtMs: 200 },
    ],
    ['a sub-task whose parent is gone', ANN, [child('b', { headers }), child('c', { id: 'other' })], ['c']],
    [
      "no sub-task of another user's task with the same id",
      ANN,
      [task({ id: 'a', headers }), child('b', { headers: { user: 'bob' } })],
      ['b'],
    ],
    [
      'a sub-task of a run from before its schedule had the header',
      ANN,
      [task({ id: 's', headers }), task({ id: RUN }), child('b', { id: RUN })],
      [],
    ],
    ['nothing in a dry run', ANN, [task({ id: 'a', headers })], ['a'], { deletes: false }],
  ].map(([name, selector, items, left, more = {}]) => [name, selector, items, left, more]),
)('an erasure deletes %s', (_, selector, items, left, more) => {
  for (const size of [1, 1000]) expect(remaining(selector, items, more, size)).toEqual(left);
});

describe('a lineage', () => {
  test('has a pinned format, and stays with the result of its task', () => {
    const [stored, labels] = [new ByteWriter(), new ByteWriter()];
    writeLineage(stored, lineageOf({ headers }));
    writeLabels(labels, stored.written(), false);
    expect(stored.take().toString('hex')).toBe('8a021900de1bb2b68b2fe4af9b351f668fd024a34ce897ed0e2055dc');
    expect(itemOfResult(labels.take())!.lineage).toEqual(lineageOf({ headers }));
  });

  test('has a gap if the ancestors have too many headers', () => {
    const many = Array.from({ length: MAX_FINGERPRINTS }, (_, number) => [`h${number}`, 'v']);
    expect(lineageOf({ headers: Object.fromEntries(many.slice(1)) }).hasGap).toBe(false);
    expect(lineageOf({ headers: Object.fromEntries(many) }).hasGap).toBe(true);
  });

  test.each(['8a0200', '8a02020000', '880201'])('is ignored if it is malformed: %s', (hex) => {
    expect(readLineage(Buffer.from(hex, 'hex'), false)).toBeUndefined();
  });
});

describe('a stored result', () => {
  test('begins with the labels in a pinned format', () => {
    const stored = storedResult(
      { id: 'a', headers: { k: 'v' }, parent: { id: 'p' }, payload: Buffer.from('x') },
      true,
    );
    expect(stored.toString('hex')).toBe('82029180800012012a62060a016b120176ea01031201700a016112016d');
    expect(Buffer.from(withoutLabels(stored)).toString('hex')).toBe('0a016112016d');
  });

  test('omits the headers beyond 16 KiB, and keeps the others and the parent', () => {
    const item = result({ id: 'a', headers: { large: 'x'.repeat(16_384), ...headers }, parent: below('r') });
    expect(item).toMatchObject({ headers: [['user', 'ann']], parent: { mailbox: 'm', id: 'r' } });
  });

  test('may have malformed labels after an import', () => {
    expect(itemOfResult(Buffer.from('820201ff0a0161', 'hex'))).toMatchObject({
      task: { id: 'a' },
      headers: [],
    });
  });

  test.each([
    [{}, false],
    [{ contextId: 'c' }, true],
    [{ payload: Buffer.from('x') }, true],
    [{ error: 'no luck' }, true],
  ])('with the error of an erasure and %j is an item: %s', (more, isItem) => {
    const stored = toBinary(
      ResultSchema,
      create(ResultSchema, { taskId: 'a', to: 'm', error: ERASED, ...more }),
    );
    expect(itemOfResult(stored) !== undefined).toBe(isItem);
  });
});

describe('an entry in the outbox', () => {
  const entry = (kind: number, body: Uint8Array) => encodeEntry(entryHead(kind, 2), body);
  const tree = { root: { mailbox: 'm', id: 'r' }, task: { mailbox: 'm', id: 'a' } };
  const treeMessage = (message: Parameters<typeof writeTreeMessage>[1], rest: Uint8Array = Buffer.of()) => {
    const writer = new ByteWriter();
    writeTreeMessage(writer, message);
    return entry(Kind.treeMessage, Buffer.concat([writer.written(), rest]));
  };
  const ended = {
    kind: 'ended',
    ...tree,
    outcome: 1,
    cost: 0,
    costReported: false,
    startedAt: 0,
    finishedAt: 0,
    recipient: '',
  } as const;
  const snapshot = {
    priority: 2,
    flags: 0,
    attempts: 0,
    deliveries: 0,
    accepted: 5,
    notBefore: 0,
    deadline: 0,
  };
  const deadLetter = { reason: 'rejected', error: '', at: 6 } as const;
  const ocr = entry(Kind.task, bytesOf({ id: 'a', to: 'type:ocr' }));
  const moved = (kind: number, inner: Uint8Array) =>
    movedEntry({ ...snapshot, kind, deadLetter }, new Uint32Array(4), inner);
  const stored = storedResult({ id: 'a', headers });
  const inOcr = { mailbox: 'type:ocr', id: 'a' };

  test.each([
    ['a sub-task for a partition', ocr, 'type:ocr~1', { task: inOcr, atMs: 9, isUnfinished: true }],
    [
      'a moved dead letter',
      moved(Kind.task, ocr),
      'dead:type:ocr~1',
      { task: inOcr, atMs: 5, isUnfinished: false },
    ],
    [
      'a moved kept result',
      moved(Kind.result, entry(Kind.result, stored)),
      '',
      { task: tree.task, headers: [['user', 'ann']] },
    ],
    [
      'a report with a result',
      treeMessage(ended, stored),
      '',
      { task: tree.task, headers: [['user', 'ann']] },
    ],
    [
      'a question',
      treeMessage({ kind: 'question', ...tree, number: 1, question: Buffer.of(1) }),
      '',
      { task: tree.task, origins: [tree.root] },
    ],
  ])('is %s', (_, bytes, mailbox, item) => {
    expect(itemOfEntry(bytes, mailbox, 9)).toMatchObject(item);
  });

  test('has no data if it is a report without a result', () => {
    expect(itemOfEntry(treeMessage(ended), '', 9)).toBeUndefined();
  });
});
