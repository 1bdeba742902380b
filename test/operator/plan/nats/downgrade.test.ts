import { expect, test } from '@jest/globals';
import { IMAGE } from '../../../../operator/plan/context.ts';
import { plan } from '../../../../operator/plan/plan.ts';
import { templateRevision } from '../../../../operator/plan/pools/pool.ts';
import { find } from '../../../../operator/plan/snapshot.ts';
import type { Snapshot } from '../../../../operator/plan/snapshot.ts';
import { reconciled, runningCluster, verdict, withServers, withSpec } from '../running-cluster.ts';

const specOf = (image?: string, servers = 3) => ({ nats: { managed: { image, servers } } });
const running = (image: string, servers?: number) =>
  withServers(runningCluster(specOf(image, servers)), () => ({ image }));

function outcomeOf(snapshot: Snapshot) {
  const { apply, events } = plan(snapshot);
  return {
    image: find(apply, 'StatefulSet', 'hub-nats')?.metadata.annotations![IMAGE],
    warns: events.some(({ reason }) => reason === 'NatsDowngraded'),
  };
}

test.each([
  ['nats:2.15-alpine', 'nats:2.14.7-alpine', true],
  ['nats:2.99', undefined, true],
  ['nats@sha256:2f', undefined, true],
  ['nats:2.15.2', 'nats:2.15.1', false],
  ['nats:2.12', 'nats:2.15', false],
  ['nats:2.10', 'nats:2.11', false],
  ['nats:2.11.8', 'nats:2.11.9', false],
  ['nats:latest', 'nats:2.15', false],
  ['nats:2.15', 'own.example:2000/nats:1.4', false],
])('a change from %s to %s is applied; one warning: %s', (from, to, warns) => {
  const changed = withSpec(running(from), specOf(to));
  const image = to ?? changed.defaultImages.nats;
  expect(outcomeOf(changed)).toEqual({ image, warns });
  expect(outcomeOf(reconciled(changed))).toEqual({ image, warns: false });
});

test.each([
  ['nats:2.15-alpine', 'nats:2.11-alpine'],
  ['nats:2.11', 'own.example:5000/nats:v2.9.1@sha256:2f'],
  ['nats:latest', 'nats:2.10'],
])('a change from %s to %s is refused, also while the servers restart', (from, to) => {
  const changed = withSpec(running(from), specOf(to));
  for (const snapshot of [changed, { ...changed, natsPods: [] }]) {
    expect(outcomeOf(snapshot)).toEqual({ image: undefined, warns: false });
    expect([verdict(snapshot, 'Degraded'), plan(snapshot).removePods]).toEqual(['True ImageTooOld', []]);
  }
});

test('servers that run an unsupported series keep their StatefulSet, and the condition names the cure', () => {
  const old = withServers(withSpec(runningCluster(), specOf('nats:2.10.9')), () => ({
    image: 'nats:2.10.9',
  }));
  const { status, removePods } = plan(old);
  expect([outcomeOf(old).image, removePods]).toEqual([undefined, []]);
  expect(status.conditions?.find(({ type }) => type === 'Degraded')?.message).toContain(
    'the image nats:2.10.9 is too old; set spec.nats.managed.image to NATS 2.11 or later',
  );
});

test.each([
  [1, 'ImagePullBackOff', false],
  [3, 'ImagePullBackOff', false],
  [3, 'CrashLoopBackOff', true],
])('an upgrade of %d old servers can be reverted after %s', (servers, reason, warns) => {
  const upgrading = reconciled(withSpec(running('nats:2.11', servers), specOf('nats:2.15', servers)));
  const revision = templateRevision(find(upgrading.children, 'StatefulSet', 'hub-nats'))!;
  const failing = { revision, image: 'nats:2.15', ready: false, problem: { reason, message: '' } };
  const stuck = withServers(upgrading, ({ ordinal }) => ordinal === servers - 1 && failing);
  expect(outcomeOf(withSpec(stuck, specOf('nats:2.11', servers)))).toEqual({ image: 'nats:2.11', warns });
});
