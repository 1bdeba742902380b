import { describe, expect, test } from '@jest/globals';
import { PendingReplies } from '../../../../src/core/shard/pending-replies.ts';

const asked = (mailbox: string, requester = 'planner') => ({ mailbox, type: 'ocr', requester });

describe('PendingReplies', () => {
  test('a pending reply is found by task id, in one mailbox or in any', () => {
    const awaiting = new PendingReplies();
    awaiting.add('1', asked('a'));
    awaiting.add('1', asked('b'));
    expect([awaiting.get('1', 'b'), awaiting.get('1'), awaiting.get('1', 'c'), awaiting.get('2')]).toEqual([
      asked('b'),
      asked('b'),
      undefined,
      undefined,
    ]);
  });

  test('a pending reply is deleted per mailbox', () => {
    const awaiting = new PendingReplies();
    for (const mailbox of ['a', 'b']) awaiting.add('1', asked(mailbox));
    awaiting.delete('1', 'a');
    awaiting.delete('1', 'a');
    awaiting.delete('none', 'a');
    expect([awaiting.size, awaiting.get('1')]).toEqual([1, asked('b')]);
    awaiting.delete('1', 'b');
    expect([awaiting.size, [...awaiting.entries()]]).toEqual([0, []]);
  });

  test('adding the same id and mailbox again replaces the pending reply', () => {
    const awaiting = new PendingReplies();
    awaiting.add('1', asked('a', 'before'));
    awaiting.add('1', asked('a', 'now'));
    expect([awaiting.size, awaiting.get('1')]).toEqual([1, asked('a', 'now')]);
  });

  test('the oldest pending reply is evicted at the capacity', () => {
    const awaiting = new PendingReplies(2);
    for (const id of ['1', '2', '1', '3']) awaiting.add(id, asked('a'));
    expect([...awaiting.entries()].map(([id]) => id)).toEqual(['1', '3']);
    awaiting.clear();
    expect([awaiting.size, awaiting.get('3')]).toEqual([0, undefined]);
  });

  test.each([
    ['tasks', 'x'],
    ['long names', 'x'.repeat(200)],
  ])('a pending reply is not evicted because another namespace has many %s', (_, name) => {
    const awaiting = new PendingReplies(100, 10_000);
    awaiting.add('1', asked('globex\u001fa'));
    for (let number = 0; number < 1000; number++) awaiting.add(`${name}${number}`, asked('acme\u001fa'));
    expect(awaiting.get('1')).toEqual(asked('globex\u001fa'));
    expect(awaiting.get(`${name}999`)).toBeDefined();
    expect(awaiting.get(`${name}1`)).toBeUndefined();
    const again = new PendingReplies(100, 10_000);
    for (const [id, awaited] of awaiting.entries()) again.add(id, awaited);
    expect([...again.entries()]).toEqual([...awaiting.entries()]);
  });

  test('the entries match a naive model over many additions and deletions', () => {
    const awaiting = new PendingReplies(50);
    let model: [string, string][] = [];
    for (let turn = 0; turn < 20_000; turn++) {
      const id = String((turn * 7919) % 83);
      const mailbox = 'abc'[turn % 3]!;
      model = model.filter(([one, where]) => one !== id || where !== mailbox);
      if (turn % 5 === 0) awaiting.delete(id, mailbox);
      else {
        awaiting.add(id, asked(mailbox));
        model.push([id, mailbox]);
        if (model.length > 50) model.shift();
      }
      if (turn % 100 === 0) {
        expect([...awaiting.entries()].map(([one, { mailbox: where }]) => [one, where])).toEqual(model);
        expect(awaiting.size).toBe(model.length);
      }
    }
  });

  test('adding the entries to a new instance reproduces them', () => {
    const awaiting = new PendingReplies(4);
    for (const [id, mailbox] of ['1a', '2a', '1b', '3a', '2b', '4a'] as const)
      awaiting.add(id!, asked(mailbox!));
    awaiting.delete('2', 'a');
    const again = new PendingReplies(4);
    for (const [id, awaited] of awaiting.entries()) again.add(id, awaited);
    expect([...again.entries()]).toEqual([...awaiting.entries()]);
  });

  test('fewer entries are kept if names are long, so that their checkpoint fits into a record', () => {
    const awaiting = new PendingReplies();
    const long = 'ü'.repeat(250);
    for (let number = 0; number < 10_000; number++)
      awaiting.add(`${number}${long}`, { mailbox: long, type: long, requester: long });
    expect(awaiting.size).toBeGreaterThan(1000);
    expect(awaiting.size * 4 * 254).toBeLessThan(1.6e6);
    expect(awaiting.get(`9999${long}`)).toBeDefined();
    expect(awaiting.get(`0${long}`)).toBeUndefined();
  });
});
