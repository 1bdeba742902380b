import { expect, test } from '@jest/globals';
import { Audit } from '../../../src/auth/audit.ts';
import { Metrics } from '../../../src/obs/metrics.ts';
import { HubError } from '../../../src/std/errors.ts';
import type { Logger } from '../../../src/std/logger.ts';
import { VirtualClock } from '../../support/clock.ts';
import { accessControlOf } from '../../support/access/access-control.ts';

const ACTOR = { who: 'token:ops', peer: '192.0.2.7:1' };

function audit() {
  const lines: object[] = [];
  const loggerOf = (fields: object): Logger => ({
    debug() {},
    info: (more) => void lines.push({ ...fields, ...more }),
    warn: (more) => void lines.push({ ...fields, ...more }),
    error() {},
    child: (more) => loggerOf({ ...fields, ...more }),
  });
  const clock = new VirtualClock();
  const metrics = new Metrics({ clock, taskTypes: 1 });
  const logger = loggerOf({});
  return { lines, clock, metrics, logger, audit: new Audit(logger, metrics, clock, 'policy.yaml') };
}

test('an action is logged with its caller, target and outcome', async () => {
  const { lines, metrics, audit: log } = audit();
  await log.during(ACTOR, 'purgeMailbox', 'dead:planner', () => 3);
  const failing = log.during(ACTOR, 'moveShard', '9', () => {
    throw new HubError('not_found', 'there is no broker x');
  });
  await expect(failing).rejects.toThrow('no broker x');
  expect(lines).toEqual([
    { audit: true, ...ACTOR, action: 'purgeMailbox', on: 'dead:planner', result: 'done' },
    {
      audit: true,
      ...ACTOR,
      action: 'moveShard',
      on: '9',
      result: 'not_found',
      error: 'there is no broker x',
    },
  ]);
  expect(metrics.audited.of('moveShard').value).toBe(1);
});

test('all denials are counted, but only a few per second are logged, with the number suppressed', () => {
  const { lines, clock, metrics, audit: log } = audit();
  const refusal = new HubError('permission', 'it may not');
  for (let i = 0; i < 1000; i++) log.refused(ACTOR, 'GET /drain', refusal);
  const written = lines.length;
  expect(written).toBeLessThan(100);
  expect(metrics.denied.of('permission').value).toBe(1000);
  clock.advance(1000);
  log.refused(ACTOR, 'GET /drain', refusal);
  expect(lines.at(-1)).toMatchObject({ ...ACTOR, result: 'permission', notWritten: 1000 - written });
});

test('a permission error is logged with the path of the policy', () => {
  const { lines, audit: log } = audit();
  log.refused(ACTOR, 'Connect', new HubError('permission', 'no rule allows it; rules that name it: 3'));
  log.refused(ACTOR, 'Connect', new HubError('unauthenticated', 'the token is not known'));
  expect(lines[0]).toMatchObject({ policy: 'policy.yaml' });
  expect(lines[1]).not.toHaveProperty('policy');
});

test("one caller's denials do not suppress those of another", () => {
  const { lines, audit: log } = audit();
  const refusal = new HubError('permission', 'it may not');
  for (let i = 0; i < 1000; i++) log.refused(ACTOR, 'GET /drain', refusal);
  for (const other of [{ who: 'token:spy' }, { who: ACTOR.who, namespace: 'acme' }]) {
    log.refused({ ...ACTOR, ...other }, 'GET /drain', refusal);
    expect(lines.at(-1)).toMatchObject(other);
  }
  const before = lines.length;
  for (let i = 0; i < 1000; i++) log.refused({ ...ACTOR, who: `jwt:${i}` }, 'GET /drain', refusal);
  expect(lines.length - before).toBeLessThan(100);
});

test('a denial names the namespace, because principals in different namespaces can share a name', () => {
  const { lines, logger } = audit();
  const token = 'token-of-the-operator';
  const shown = { authorization: `Bearer ${token}`, address: undefined, certificate: () => undefined };
  const enter = (action: string, namespace?: string): void =>
    accessControlOf({ adminTokens: [token] }, undefined, logger).authenticate(
      { ...shown, peer: 'here', action, namespace },
      (_error, caller) => {
        expect(() => caller?.require({ verb: 'be', resource: 'acme\u001fplanner' }, '')).toThrow(/namespace/);
      },
    );
  enter('x', 'globex');
  expect(lines).toMatchObject([{ action: 'x', namespace: 'globex', result: 'permission' }]);
});

test('errors other than authentication and authorization failures are not audited', () => {
  const { lines, metrics, audit: log } = audit();
  log.refused(ACTOR, 'x', new HubError('invalid', 'no'));
  expect(lines).toEqual([]);
  expect([...metrics.denied.entries()].filter(([, { value }]) => value > 0)).toEqual([]);
});
