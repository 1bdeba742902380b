import { describe, expect, test } from '@jest/globals';
import { HubError } from '../../../../src/std/errors.ts';
import { GRANTS, Policy } from '../../../../src/auth/policy/policy.ts';
import { ANONYMOUS, loopback, principal } from '../../../../src/auth/policy/principal.ts';
import type { Action } from '../../../../src/auth/policy/permissions.ts';
import { Permissions } from '../../../../src/auth/policy/permissions.ts';
import fc from '../../../support/fast-check.ts';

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

function publish(resource: string, type = '', requester = ''): Action {
  return { verb: 'publish', resource, type, requester };
}

describe('permissions under a policy', () => {
  test.each<[string, Permissions, Action, number]>([
    ['act as a listed agent', planner, { verb: 'be', resource: 'planner' }, 1],
    ['act as an agent that matches a pattern', planner, { verb: 'be', resource: 'planner-7' }, 1],
    ['act as another agent', planner, { verb: 'be', resource: 'worker-1' }, 0],
    ['publish a listed type', planner, publish('worker-1', 'ocr'), 1],
    ['publish a type that matches a pattern', planner, publish('worker-1', 'summarize'), 1],
    ['publish another type', planner, publish('worker-1', 'delete'), 0],
    ['publish without a type', planner, publish('worker-1'), 0],
    ['publish as its own agent', planner, publish('type:ocr', 'ocr', 'planner-1'), 1],
    ['publish as another agent', planner, publish('type:ocr', 'ocr', 'worker-1'), 0],
    ['broadcast without the pattern *', planner, publish('*', 'ocr'), 0],
    ['broadcast with the pattern *', ops, publish('*'), 3],
    ['read its own mailbox', planner, { verb: 'read', resource: 'planner' }, 1],
    ['read its results', planner, { verb: 'read', resource: 'reply:planner' }, 1],
    ['manage its dead letters', planner, { verb: 'manage', resource: 'dead:planner' }, 1],
    ['read the results of another agent', planner, { verb: 'read', resource: 'reply:worker-1' }, 0],
    ['work on its own mailbox', planner, { verb: 'work', resource: 'planner' }, 1],
    ['work on the results of another agent', planner, { verb: 'work', resource: 'reply:worker-1' }, 0],
    ['work where it may only publish', planner, { verb: 'work', resource: 'type:ocr' }, 0],
    ['work on a listed capability', worker, { verb: 'work', resource: 'type:ocr' }, 2],
    ['read a capability that it works on', worker, { verb: 'read', resource: 'type:ocr' }, 2],
    ['read listed dead letters', worker, { verb: 'read', resource: 'dead:type:ocr' }, 2],
    ['manage dead letters that it may only read', worker, { verb: 'manage', resource: 'dead:type:ocr' }, 0],
    ['manage the dead letters of a managed mailbox', ops, { verb: 'manage', resource: 'dead:type:ocr' }, 3],
    ['read a partition of its capability', worker, { verb: 'read', resource: 'type:ocr~3' }, 2],
    ['manage the dead letters of a partition', ops, { verb: 'manage', resource: 'dead:type:ocr~3' }, 3],
    ['read an agent that is named like a partition', planner, { verb: 'read', resource: 'planner~3' }, 0],
    ['read all mailboxes', planner, { verb: 'read', resource: '*' }, 0],
    ['use an admin verb that matches a pattern', ops, { verb: 'admin', resource: 'listShards' }, 3],
    ['use another admin verb', ops, { verb: 'admin', resource: 'drain' }, 0],
  ])('the policy decides whether a principal may %s', (_, permissions, act, rule) => {
    expect(permissions.decide(act)).toMatchObject({ allowed: rule > 0, rule });
    expect(permissions.may(act)).toBe(rule > 0);
  });

  test('a rule for a group applies to its members', () => {
    const member = Permissions.of(principal('jwt', 'x', { groups: ['others', 'planners'] }), POLICY);
    expect(member.may({ verb: 'be', resource: 'planner' })).toBe(true);
  });

  test('the same name from another source is a different principal', () => {
    for (const source of ['jwt', 'cert', 'serviceaccount'] as const) {
      expect(
        Permissions.of(principal(source, 'planner'), POLICY).may({ verb: 'be', resource: 'planner' }),
      ).toBe(false);
    }
    const fake = Permissions.of(principal('jwt', 'group:planners'), POLICY);
    expect(fake.may({ verb: 'be', resource: 'planner' })).toBe(false);
  });

  test('a denial names the principal, the action and the evaluated rules, but not the policy file', () => {
    const refusal = planner.refusal({ verb: 'be', resource: 'boss' }, 'agent');
    expect(refusal).toMatchObject({ code: 'permission', field: 'agent' });
    expect(refusal?.message).toBe(
      'token:planner may not be the agent boss: no rule of the policy grants "be" for it; rule 1 names token:planner',
    );
    const refused = Permissions.of(principal('token', 'x'), POLICY).refusal(
      publish('planner', 'ocr'),
      'task.to',
    );
    expect(refused?.message).toBe(
      'token:x may not publish tasks of type ocr to planner: no rule of the policy names token:x; add one that grants "publish"',
    );
    const idle = Permissions.of(principal('token', 'x'), undefined).refusal(
      { verb: 'admin', resource: 'stats' },
      '',
    );
    expect(idle?.message).toBe(
      'token:x may not administer (stats): only an administrator may; use a token of auth.adminTokens',
    );
  });

  test('a decision names its rule by number and name', () => {
    expect(planner.decide({ verb: 'be', resource: 'planner' }).why).toBe('rule 1 (planners) of policy.yaml');
  });
});

describe('permissions without a policy', () => {
  const agent = Permissions.of(ANONYMOUS, undefined);

  test('agents may list agents and do everything except administration', () => {
    for (const verb of ['be', 'work', 'read', 'manage'] as const)
      expect(agent.may({ verb, resource: 'x' })).toBe(true);
    expect(agent.may(publish('*'))).toBe(true);
    for (const resource of ['metrics', 'listAgents'])
      expect(agent.may({ verb: 'admin', resource })).toBe(true);
    expect(agent.may({ verb: 'admin', resource: 'drain' })).toBe(false);
    expect(agent.limited).toBe(false);
  });

  test('administrators may do everything, but under a policy only with an admin token', () => {
    const admin = principal('token', 'root', { role: 'admin' });
    const act: Action = { verb: 'admin', resource: 'drain' };
    expect(Permissions.of(admin, undefined).may(act)).toBe(true);
    expect(Permissions.of(admin, POLICY).may(act)).toBe(true);
    expect(Permissions.of(loopback('admin'), undefined).may(act)).toBe(true);
    expect(Permissions.of(loopback('admin'), POLICY).may(act)).toBe(false);
  });
});

test('the cached publish check always agrees with the full decision', () => {
  const mailbox = fc.constantFrom('worker-1', 'worker-2', 'type:ocr', 'planner', '*');
  const type = fc.constantFrom('', 'ocr', 'sum', 'delete');
  const requester = fc.constantFrom('', 'planner', 'planner-3', 'worker-1');
  fc.assert(
    fc.property(fc.array(fc.tuple(mailbox, type, requester), { maxLength: 30 }), (requests) => {
      const permissions = Permissions.of(principal('token', 'planner'), POLICY);
      for (const [resource, kind, from] of requests) {
        expect(permissions.mayPublish(resource, kind, from)).toBe(
          permissions.decide(publish(resource, kind, from)).allowed,
        );
      }
    }),
  );
});

test('an empty policy denies everything', () => {
  const permissions = Permissions.of(loopback('agent'), Policy.read({ rules: [] }, 'empty.yaml'));
  for (const verb of GRANTS) {
    const act: Action = verb === 'publish' ? publish('x') : { verb, resource: 'x' };
    expect(permissions.may(act)).toBe(false);
  }
});

test.each([
  [{ rules: [{ who: [] }] }, 'rules[0].who'],
  [{ rules: [{ who: ['a'], reads: ['x'] }] }, 'rules[0]'],
  [{ rules: [{ who: ['a'], be: 'x' }] }, 'rules[0].be'],
  [{ rules: [{ who: ['a'] }, { who: ['a'], be: [''] }] }, 'rules[1].be[0]'],
  [{ rule: [] }, 'rules'],
  ['rules', 'it'],
])('an invalid policy is rejected with the path of the error: %j', (document, field) => {
  try {
    Policy.read(document, 'p.yaml');
  } catch (error) {
    expect(error).toBeInstanceOf(HubError);
    expect(error).toMatchObject({ code: 'invalid', field });
    expect(String(error)).toContain('p.yaml is not a valid policy');
    return;
  }
  throw new Error('it was accepted');
});
