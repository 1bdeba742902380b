import { describe, expect, test } from '@jest/globals';
import { ShardMap } from '../../../src/core/placement/shard-map.ts';
import {
  bareName,
  broadcastMailboxFor,
  isBroadcast,
  isIn,
  isNamespace,
  NAMESPACE_MARK,
  namespaceOf,
  qualified,
} from '../../../src/core/namespace.ts';
import { PlacementTable } from '../../../src/core/placement/rules.ts';
import { checkMailbox, routingKey, parseMailbox, regionOf, shardOf } from '../../../src/core/mailbox-name.ts';
import fc from '../../support/fast-check.ts';

const words = fc.stringMatching(/^[a-z:@#~*é🤖/ -]{1,12}$/u).filter((text) => !text.includes(NAMESPACE_MARK));
const forms = fc.constantFrom('', 'type:', 'reply:', 'dead:', 'dead:type:', 'dead:reply:');
const mailboxes = fc
  .oneof(
    fc.constant('*'),
    fc.tuple(forms, words).map(([form, word]) => form + word),
    fc.tuple(words, words).map(([agent, session]) => `reply:${agent}#${session}`),
  )
  .filter((name) => isValid(name));
const namespaces = fc
  .oneof(fc.constant(''), fc.stringMatching(/^[a-z0-9]([a-z0-9._-]{0,8}[a-z0-9])?$/))
  .filter((name) => name === '' || isNamespace(name));

describe('qualified names', () => {
  test('a qualified name yields its namespace and its unqualified name', () => {
    fc.assert(
      fc.property(namespaces, mailboxes, (namespace, name) => {
        const inside = qualified(namespace, name);
        expect([namespaceOf(inside), bareName(inside)]).toEqual([namespace, name]);
        expect(isIn(namespace, inside)).toBe(true);
      }),
    );
  });

  test('different namespaces or names never yield the same qualified name', () => {
    fc.assert(
      fc.property(namespaces, mailboxes, namespaces, mailboxes, (one, name, other, another) => {
        fc.pre(one !== other || name !== another);
        expect(qualified(one, name)).not.toBe(qualified(other, another));
        if (one !== other) expect(isIn(other, qualified(one, name))).toBe(false);
      }),
    );
  });

  test('a qualified name is not valid as user input', () => {
    fc.assert(
      fc.property(namespaces, mailboxes, (namespace, name) => {
        fc.pre(namespace !== '');
        expect(isValid(qualified(namespace, name))).toBe(false);
      }),
    );
  });

  test('qualifying with the default namespace leaves a name unchanged', () => {
    fc.assert(fc.property(mailboxes, (name) => expect(qualified('', name)).toBe(name)));
  });

  test('qualifying a name preserves its kind and its routing key', () => {
    fc.assert(
      fc.property(namespaces, mailboxes, (namespace, name) => {
        fc.pre(name !== '*');
        const inside = qualified(namespace, name);
        expect(parseMailbox(inside).kind).toBe(parseMailbox(name).kind);
        expect(routingKey(inside)).toBe(qualified(namespace, routingKey(name)));
        expect(shardOf(inside, 16)).toBe(shardOf(routingKey(inside), 16));
      }),
    );
  });

  test('qualifying a name preserves its region', () => {
    expect(regionOf(qualified('acme', 'planner@eu-west'))).toBe('eu-west');
  });
});

test('each namespace has its own broadcast mailbox', () => {
  expect(isBroadcast(qualified('acme', '*'))).toBe(true);
  expect(isBroadcast('*')).toBe(true);
  expect(isBroadcast(qualified('acme', 'type:*'))).toBe(false);
  expect(broadcastMailboxFor(qualified('acme', 'reply:planner'))).toBe(qualified('acme', '*'));
  expect(broadcastMailboxFor('planner')).toBe('*');
});

test.each(['', 'default', 'other', 'Acme', '-acme', 'a:b', 'a b', 'a'.repeat(64)])(
  '%j is not a valid namespace',
  (name) => {
    expect(isNamespace(name)).toBe(false);
  },
);

test('placement rules match names without their namespace', () => {
  const rules = {
    version: 1,
    defaultPool: 'default',
    rules: [
      { pool: 'eu', region: 'eu-west' },
      { pool: 'range', range: { prefix: 'agents_', first: 1, last: 9 } },
      { pool: 'glob', agents: 'planner-*' },
      { pool: 'ocr', taskTypes: 'ocr', spread: 2 },
    ],
  };
  const table = new PlacementTable(rules);
  const pools = ['planner@eu-west', 'agents_7', 'dead:planner-1', 'type:ocr', 'type:ocr~1', 'planner'];
  for (const namespace of ['', 'acme']) {
    expect(pools.map((name) => table.place(qualified(namespace, name)).pool)).toEqual([
      'eu',
      'range',
      'glob',
      'ocr',
      'ocr',
      'default',
    ]);
  }
  const shardMap = new ShardMap({ rules, pools: [{ name: 'default', first: 0, shards: 4 }] });
  expect(shardMap.partitions(qualified('acme', 'type:ocr'))).toEqual([
    qualified('acme', 'type:ocr~0'),
    qualified('acme', 'type:ocr~1'),
  ]);
});

function isValid(mailbox: string): boolean {
  try {
    checkMailbox(mailbox, 'mailbox');
    return true;
  } catch {
    return false;
  }
}
