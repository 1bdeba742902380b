import { readFileSync } from 'node:fs';
import { expect, test } from '@jest/globals';
import type { Context } from '../../../../operator/plan/context.ts';
import { natsConfigText } from '../../../../operator/plan/resources/nats-config.ts';
import { cluster, NATS_KEYS } from '../support.ts';

const CLUSTER_PAGE = readFileSync(`${import.meta.dirname}/../../../../docs/operating/cluster.md`, 'utf8');
/** At the top level, the same keys would apply to the brokers' connections. */
const PINGS_IN_CLUSTER_BLOCK = /^cluster \{\n(?: .*\n)* {2}ping_interval: 2s\n {2}ping_max: 3\n/m;

const configOf = (image: string, spec: object = {}): string =>
  natsConfigText({ cluster: cluster(spec), images: { nats: image }, natsKeys: NATS_KEYS } as Context);

test('docs/operating/cluster.md gives the pings of routes', () => {
  expect(CLUSTER_PAGE).toMatch(PINGS_IN_CLUSTER_BLOCK);
});

test('the servers of a cluster ping their routes', () => {
  expect(configOf('nats:2.15')).toMatch(PINGS_IN_CLUSTER_BLOCK);
});

test('a single server has no routes to ping', () => {
  const single = { durability: { replicas: 1 }, nats: { managed: { servers: 1 } } };
  expect(configOf('nats:2.15', single)).not.toContain('ping_');
});
