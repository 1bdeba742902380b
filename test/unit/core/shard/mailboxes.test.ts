import { describe, expect, test } from '@jest/globals';
import { Mailboxes } from '../../../../src/core/shard/mailboxes.ts';
import { keptMailbox } from '../../../../src/core/mailbox-name.ts';

describe('Mailboxes', () => {
  test('a mailbox keeps its id for as long as it is referenced', () => {
    const mailboxes = new Mailboxes();
    const id = mailboxes.acquire('planner');
    expect([mailboxes.acquire('planner'), mailboxes.find('planner'), mailboxes.name(id)]).toEqual([
      id,
      id,
      'planner',
    ]);
    mailboxes.retain(id);
    mailboxes.release(id);
    mailboxes.release(id);
    expect([mailboxes.has(id), mailboxes.size]).toEqual([true, 1]);
    mailboxes.release(id);
    expect([mailboxes.has(id), mailboxes.size, mailboxes.find('planner')]).toEqual([false, 0, -1]);
    expect(() => mailboxes.name(id)).toThrow(RangeError);
  });

  test('the id of a deleted mailbox is reused', () => {
    const mailboxes = new Mailboxes();
    const kept = mailboxes.acquire('kept');
    const deleted = mailboxes.acquire('reply:gone#lane');
    mailboxes.release(deleted);
    expect(mailboxes.acquire('new')).toBe(deleted);
    expect([mailboxes.isReplyQueue(deleted), mailboxes.name(kept)]).toEqual([false, 'kept']);
  });

  test('only the reply mailbox of a session is a reply queue', () => {
    const mailboxes = new Mailboxes();
    const names = ['reply:planner#7', 'reply:planner', 'planner', 'dead:reply:planner#7', 'type:c#'];
    expect(names.map((name) => mailboxes.isReplyQueue(mailboxes.acquire(name)))).toEqual([
      true,
      false,
      false,
      false,
      false,
    ]);
  });

  test.each([
    ['reply:planner', false, false],
    ['reply:planner#7', true, false],
    [keptMailbox('planner'), false, true],
    ['dead:planner', false, false],
    ['planner', false, false],
  ])('the mailbox %s is a reply queue: %s, holds kept results: %s', (name, isReplyQueue, isKept) => {
    const mailboxes = new Mailboxes();
    const id = mailboxes.acquire(name);
    expect([mailboxes.isReplyQueue(id), mailboxes.isKept(id)]).toEqual([isReplyQueue, isKept]);
  });

  test('a mailbox keeps its counters when the table grows', () => {
    const mailboxes = new Mailboxes();
    const first = mailboxes.acquire('0');
    mailboxes.queued[first] = 3;
    mailboxes.leased[first] = 4;
    mailboxes.bytes[first] = 5;
    for (let number = 1; number < 1000; number++) mailboxes.acquire(String(number));
    expect([mailboxes.queued[first], mailboxes.leased[first], mailboxes.bytes[first]]).toEqual([3, 4, 5]);
    expect([...mailboxes.entries()].every(([name, id]) => mailboxes.name(id) === name)).toBe(true);
  });
});
