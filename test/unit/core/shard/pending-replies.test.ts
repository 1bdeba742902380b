import { describe, expect, test } from '@jest/globals';
import { PendingReplies } from '../../../../src/core/shard/pending-replies.ts';

const reply = (mailbox: string, requester = 'planner') => ({ mailbox, type: 'ocr', requester });

describe('PendingReplies', () => {
  test('a pending reply is found by task id, in one mailbox or in any', () => {
    const replies = new PendingReplies();
    replies.add('1', reply('a'));
    replies.add('1', reply('b'));
    expect([replies.get('1', 'b'), replies.get('1'), replies.get('1', 'c'), replies.get('2')]).toEqual([
      reply('b'),
      reply('b'),
      undefined,
      undefined,
    ]);
  });

  test('a pending reply is deleted per mailbox', () => {
    const replies = new PendingReplies();
    for (const mailbox of ['a', 'b']) replies.add('1', reply(mailbox));
    replies.delete('1', 'a');
    replies.delete('1', 'a');
    replies.delete('none', 'a');
    expect([replies.size, replies.get('1')]).toEqual([1, reply('b')]);
    replies.delete('1', 'b');
    expect([replies.size, [...replies.entries()]]).toEqual([0, []]);
  });

  test('adding the same id and mailbox again replaces the pending reply', () => {
    const replies = new PendingReplies();
    replies.add('1', reply('a', 'before'));
    replies.add('1', reply('a', 'now'));
    expect([replies.size, replies.get('1')]).toEqual([1, reply('a', 'now')]);
  });

  test('the oldest pending reply is evicted at the capacity', () => {
    const replies = new PendingReplies(2);
    for (const id of ['1', '2', '1', '3']) replies.add(id, reply('a'));
    expect([...replies.entries()].map(([id]) => id)).toEqual(['1', '3']);
    replies.clear();
    expect([replies.size, replies.get('3')]).toEqual([0, undefined]);
  });

  test.each([
    ['tasks', 'x'],
    ['long names', 'x'.repeat(200)],
  ])('a pending reply is not evicted because another namespace has many %s', (_, name) => {
    const replies = new PendingReplies(100, 10_000);
    replies.add('1', reply('globex\u001fa'));
    for (let number = 0; number < 1000; number++) replies.add(`${name}${number}`, reply('acme\u001fa'));
    expect(replies.get('1')).toEqual(reply('globex\u001fa'));
    expect(replies.get(`${name}999`)).toBeDefined();
    expect(replies.get(`${name}1`)).toBeUndefined();
    const again = new PendingReplies(100, 10_000);
    for (const [id, pending] of replies.entries()) again.add(id, pending);
    expect([...again.entries()]).toEqual([...replies.entries()]);
  });

  test('the entries match a naive model over many additions and deletions', () => {
    const replies = new PendingReplies(50);
    let model: [string, string][] = [];
    for (let turn = 0; turn < 20_000; turn++) {
      const id = String((turn * 7919) % 83);
      const mailbox = 'abc'[turn % 3]!;
      model = model.filter(([one, where]) => one !== id || where !== mailbox);
      if (turn % 5 === 0) replies.delete(id, mailbox);
      else {
        replies.add(id, reply(mailbox));
        model.push([id, mailbox]);
        if (model.length > 50) model.shift();
      }
      if (turn % 100 === 0) {
        expect([...replies.entries()].map(([one, { mailbox: where }]) => [one, where])).toEqual(model);
        expect(replies.size).toBe(model.length);
      }
    }
  });

  test('adding the entries to a new instance reproduces them', () => {
    const replies = new PendingReplies(4);
    for (const [id, mailbox] of ['1a', '2a', '1b', '3a', '2b', '4a'] as const)
      replies.add(id!, reply(mailbox!));
    replies.delete('2', 'a');
    const again = new PendingReplies(4);
    for (const [id, pending] of replies.entries()) again.add(id, pending);
    expect([...again.entries()]).toEqual([...replies.entries()]);
  });

  test('fewer entries are kept if names are long, so that their checkpoint fits into a record', () => {
    const replies = new PendingReplies();
    const long = 'ü'.repeat(250);
    for (let number = 0; number < 10_000; number++)
      replies.add(`${number}${long}`, { mailbox: long, type: long, requester: long });
    expect(replies.size).toBeGreaterThan(1000);
    expect(replies.size * 4 * 254).toBeLessThan(1.6e6);
    expect(replies.get(`9999${long}`)).toBeDefined();
    expect(replies.get(`0${long}`)).toBeUndefined();
  });
});
