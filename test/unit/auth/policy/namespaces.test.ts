import { describe, expect, test } from '@jest/globals';
import { qualified } from '../../../../src/core/namespace.ts';
import { Namespaces } from '../../../../src/auth/policy/namespaces.ts';
import { Policy } from '../../../../src/auth/policy/policy.ts';
import { principal } from '../../../../src/auth/policy/principal.ts';
import { Permissions } from '../../../../src/auth/policy/permissions.ts';

const SPACES = Namespaces.read(
  {
    namespaces: [
      { name: 'acme', who: ['token:a*', 'group:acme'], weight: 3, limits: { agents: 5 } },
      { name: 'default', who: ['token:b'] },
      { name: 'globex', who: ['token:*'] },
      { name: '*', limits: { tasksPerSecond: 10 } },
    ],
  },
  'n.yaml',
);

describe('the namespaces file', () => {
  test.each([
    ['token:a1', [], 'acme'],
    ['jwt:x', ['acme'], 'acme'],
    ['token:b', [], ''],
    ['token:c', [], 'globex'],
    ['jwt:x', [], ''],
  ])(
    'the first matching entry puts %s with the groups %j into the namespace %j',
    (name, groups, namespace) => {
      expect(SPACES.of({ name, groups })).toBe(namespace);
    },
  );

  test('the entry * sets weight and limits for all unlisted namespaces except the default one', () => {
    expect(SPACES.settingsOf('acme')).toMatchObject({
      weight: 3,
      limits: { agents: 5, tasksPerSecond: Infinity },
    });
    expect(SPACES.settingsOf('unheard-of')).toMatchObject({ weight: 1, limits: { tasksPerSecond: 10 } });
    expect(SPACES.settingsOf('')).toMatchObject({ weight: 1, limited: false });
    expect(Namespaces.none.settingsOf('acme').limited).toBe(false);
  });

  test.each([
    [{ namespaces: [{ name: 'Acme' }] }, 'a namespace has 1 to 63'],
    [{ namespaces: [{ name: 'acme' }, { name: 'acme' }] }, 'acme is listed twice'],
    [{ namespaces: [{ name: '*', who: ['token:a'] }] }, 'cannot have members'],
    [{ namespaces: [{ name: 'acme', limits: { agent: 1 } }] }, 'agent'],
    [{}, 'namespaces'],
  ])('an invalid file is rejected: %j', (document, message) => {
    expect(() => Namespaces.read(document, 'n.yaml')).toThrow(message);
  });
});

describe('permissions in a namespace', () => {
  const policy = Policy.read(
    {
      rules: [
        {
          who: ['token:bot'],
          be: ['planner'],
          publish: ['worker', '*'],
          read: ['type:ocr'],
          manage: ['*'],
          admin: ['*'],
        },
      ],
    },
    'p.yaml',
  );
  const permissions = Permissions.of(principal('token', 'bot', { namespace: 'acme' }), policy);
  const inside = (name: string): string => qualified('acme', name);

  test("rules match the unqualified names of the principal's namespace", () => {
    expect(permissions.may({ verb: 'be', resource: inside('planner') })).toBe(true);
    expect(permissions.may({ verb: 'be', resource: inside('worker') })).toBe(false);
    expect(permissions.mayPublish(inside('worker'), 'ocr', inside('planner'))).toBe(true);
    expect(permissions.mayPublish(inside('worker'), 'ocr', inside('worker'))).toBe(false);
    expect(permissions.mayPublish(inside('*'), '', '')).toBe(true);
    expect(permissions.may({ verb: 'read', resource: inside('dead:type:ocr') })).toBe(false);
    expect(permissions.may({ verb: 'read', resource: inside('type:ocr') })).toBe(true);
    expect(permissions.owns(inside('reply:planner'))).toBe(true);
    expect(permissions.refusal({ verb: 'be', resource: inside('worker') }, 'agent')?.message).toContain(
      'be the agent worker',
    );
  });

  test.each([
    ['under a policy', permissions],
    ['without a policy', Permissions.of(principal('token', 'bot', { namespace: 'acme' }), undefined)],
    [
      'as an administrator',
      Permissions.of(principal('token', 'bot', { namespace: 'acme', role: 'admin' }), policy),
    ],
  ])('permissions never apply in another namespace, %s', (_, one) => {
    for (const name of ['planner', qualified('globex', 'planner'), qualified('acme.', 'planner')]) {
      expect(one.may({ verb: 'be', resource: name })).toBe(false);
      expect(one.may({ verb: 'manage', resource: name })).toBe(false);
      expect(one.mayPublish(name, '', '')).toBe(false);
      expect([one.mayPublishTo(name), one.owns(name)]).toEqual([false, false]);
    }
    for (const resource of [
      'drain',
      'setPlacement',
      'metrics',
      'logLevel',
      'namespaces',
      'moveShard',
      'unpinShard',
      'listShards',
    ])
      expect(one.may({ verb: 'admin', resource })).toBe(false);
  });

  test('an administrator of a namespace may administer that namespace', () => {
    const admin = Permissions.of(principal('token', 'boss', { namespace: 'acme', role: 'admin' }), policy);
    for (const one of [permissions, admin])
      expect(one.may({ verb: 'admin', resource: 'listMailboxes' })).toBe(true);
  });
});
