import { describe, expect, test } from '@jest/globals';
import fc from 'fast-check';
import { HubError } from '../../../../src/std/errors.ts';
import { GRANTS, Policy } from '../../../../src/auth/policy/policy.ts';
import { ANONYMOUS, loopback, principal } from '../../../../src/auth/policy/principal.ts';
import type { Action } from '../../../../src/auth/policy/permissions.ts';
import { Permissions } from '../../../../src/auth/policy/permissions.ts';

const POLICY = Policy.read(
  {
    rules: [
      {
        name: 'planners',
        who: ['token:planner', 'group:planners'],
        be: ['planner', 'planner-*'],
        publish: ['worker-*', 'type:ocr'],
        types: ['ocr', 'sum*'],
      },
      { who: ['jwt:*@example.org'], work: ['type:ocr'], publish: ['planner'], read: ['dead:type:ocr'] },
      { name: 'ops', who: ['token:ops'], publish: ['*'], manage: ['type:*'], admin: ['list*', 'metrics'] },
    ],
  },
  'policy.yaml',
);

const planner = Permissions.of(principal('token', 'planner'), POLICY);
const worker = Permissions.of(principal('jwt', 'w@example.org'), POLICY);
const ops = Permissions.of(principal('token', 'ops'), POLICY);

function publish(to: string, type = '', requester = ''): Action {
  return { verb: 'publish', resource: to, type, requester };
}

describe('who may do what', () => {
  test.each<[string, Permissions, Action, number]>([
    ['a named agent', planner, { verb: 'be', resource: 'planner' }, 1],
    ['one that a pattern names', planner, { verb: 'be', resource: 'planner-7' }, 1],
    ['another agent', planner, { verb: 'be', resource: 'worker-1' }, 0],
    ['tasks of a named type', planner, publish('worker-1', 'ocr'), 1],
    ['tasks of a type that a pattern names', planner, publish('worker-1', 'summarize'), 1],
    ['tasks of another type', planner, publish('worker-1', 'delete'), 0],
    ['tasks without a type', planner, publish('worker-1'), 0],
    ['in its own name', planner, publish('type:ocr', 'ocr', 'planner-1'), 1],
    ['in the name of another', planner, publish('type:ocr', 'ocr', 'worker-1'), 0],
    ['to all', planner, publish('*', 'ocr'), 0],
    ['to all, with a pattern that is everything', ops, publish('*'), 3],
    ['what is for it', planner, { verb: 'read', resource: 'planner' }, 1],
    ['its results', planner, { verb: 'read', resource: 'reply:planner' }, 1],
    ['its dead letters', planner, { verb: 'manage', resource: 'dead:planner' }, 1],
    ['results of another', planner, { verb: 'read', resource: 'reply:worker-1' }, 0],
    ['its own mailbox', planner, { verb: 'work', resource: 'planner' }, 1],
    ['the mailbox of results of another', planner, { verb: 'work', resource: 'reply:worker-1' }, 0],
    ['where it may only publish', planner, { verb: 'work', resource: 'type:ocr' }, 0],
    ['a capability', worker, { verb: 'work', resource: 'type:ocr' }, 2],
    ['a capability that it works on', worker, { verb: 'read', resource: 'type:ocr' }, 2],
    ['dead letters that a rule names', worker, { verb: 'read', resource: 'dead:type:ocr' }, 2],
    ['dead letters that it may only read', worker, { verb: 'manage', resource: 'dead:type:ocr' }, 0],
    ['dead letters of what it manages', ops, { verb: 'manage', resource: 'dead:type:ocr' }, 3],
    ['a part of a capability that is split', worker, { verb: 'read', resource: 'type:ocr~3' }, 2],
    ['its dead letters', ops, { verb: 'manage', resource: 'dead:type:ocr~3' }, 3],
    ['an agent that is called like a part', planner, { verb: 'read', resource: 'planner~3' }, 0],
    ['everything', planner, { verb: 'read', resource: '*' }, 0],
    ['a verb that a pattern names', ops, { verb: 'admin', resource: 'listShards' }, 3],
    ['another verb', ops, { verb: 'admin', resource: 'drain' }, 0],
  ])('%s', (_, rights, act, rule) => {
    expect(rights.judge(act)).toMatchObject({ allowed: rule > 0, rule });
    expect(rights.may(act)).toBe(rule > 0);
  });

  test('groups count as the principals that are in them', () => {
    const member = Permissions.of(principal('jwt', 'x', { groups: ['others', 'planners'] }), POLICY);
    expect(member.may({ verb: 'be', resource: 'planner' })).toBe(true);
  });

  test('a name that another source gives is another name', () => {
    for (const source of ['jwt', 'cert', 'serviceaccount'] as const) {
      expect(
        Permissions.of(principal(source, 'planner'), POLICY).may({ verb: 'be', resource: 'planner' }),
      ).toBe(false);
    }
    const fake = Permissions.of(principal('jwt', 'group:planners'), POLICY);
    expect(fake.may({ verb: 'be', resource: 'planner' })).toBe(false);
  });

  test('a refusal says who, what, and which rules were looked at, but not where their file is', () => {
    const refusal = planner.refusal({ verb: 'be', resource: 'boss' }, 'agent');
    expect(refusal).toMatchObject({ code: 'permission', field: 'agent' });
    expect(refusal?.message).toBe(
      'token:planner may not be the agent boss: no rule of the policy allows it; rules that name token:planner: 1',
    );
    const stranger = Permissions.of(principal('token', 'x'), POLICY).refusal(
      publish('planner', 'ocr'),
      'task.to',
    );
    expect(stranger?.message).toBe(
      'token:x may not publish tasks of type ocr to planner: no rule of the policy names token:x',
    );
    const idle = Permissions.of(principal('token', 'x'), undefined).refusal(
      { verb: 'admin', resource: 'stats' },
      '',
    );
    expect(idle?.message).toBe('token:x may not administer (stats): only an administrator may');
  });

  test('a verdict names the rule by number and name', () => {
    expect(planner.judge({ verb: 'be', resource: 'planner' }).why).toBe('rule 1 (planners) of policy.yaml');
  });
});

describe('without rules', () => {
  const agent = Permissions.of(ANONYMOUS, undefined);

  test('agents may do everything but administer, and see who there is', () => {
    for (const does of ['be', 'work', 'read', 'manage'] as const)
      expect(agent.may({ verb: does, resource: 'x' })).toBe(true);
    expect(agent.may(publish('*'))).toBe(true);
    for (const to of ['metrics', 'listAgents']) expect(agent.may({ verb: 'admin', resource: to })).toBe(true);
    expect(agent.may({ verb: 'admin', resource: 'drain' })).toBe(false);
    expect(agent.limited).toBe(false);
  });

  test('administrators may do everything; with rules, only those with a token still may', () => {
    const admin = principal('token', 'root', { role: 'admin' });
    const act: Action = { verb: 'admin', resource: 'drain' };
    expect(Permissions.of(admin, undefined).may(act)).toBe(true);
    expect(Permissions.of(admin, POLICY).may(act)).toBe(true);
    expect(Permissions.of(loopback('admin'), undefined).may(act)).toBe(true);
    expect(Permissions.of(loopback('admin'), POLICY).may(act)).toBe(false);
  });
});

test('what is asked of each task is what is judged, whatever was asked before', () => {
  const mailbox = fc.constantFrom('worker-1', 'worker-2', 'type:ocr', 'planner', '*');
  const type = fc.constantFrom('', 'ocr', 'sum', 'delete');
  const requester = fc.constantFrom('', 'planner', 'planner-3', 'worker-1');
  fc.assert(
    fc.property(fc.array(fc.tuple(mailbox, type, requester), { maxLength: 30 }), (asked) => {
      const rights = Permissions.of(principal('token', 'planner'), POLICY);
      for (const [to, kind, from] of asked) {
        expect(rights.publishes(to, kind, from)).toBe(rights.judge(publish(to, kind, from)).allowed);
      }
    }),
  );
});

test('an empty policy allows nothing at all', () => {
  const rights = Permissions.of(loopback('agent'), Policy.read({ rules: [] }, 'empty.yaml'));
  for (const does of GRANTS) {
    const act: Action = does === 'publish' ? publish('x') : { verb: does, resource: 'x' };
    expect(rights.may(act)).toBe(false);
  }
});

test.each([
  [{ rules: [{ who: [] }] }, 'rules[0].who'],
  [{ rules: [{ who: ['a'], reads: ['x'] }] }, 'rules[0]'],
  [{ rules: [{ who: ['a'], be: 'x' }] }, 'rules[0].be'],
  [{ rules: [{ who: ['a'] }, { who: ['a'], be: [''] }] }, 'rules[1].be[0]'],
  [{ rule: [] }, 'rules'],
  ['rules', 'it'],
])('a document with a fault is refused, and the fault is named: %j', (document, field) => {
  try {
    Policy.read(document, 'p.yaml');
  } catch (error) {
    expect(error).toBeInstanceOf(HubError);
    expect(error).toMatchObject({ code: 'invalid', field });
    expect(String(error)).toContain('p.yaml is no policy');
    return;
  }
  throw new Error('it was accepted');
});
