import { MIN_FEATURE_LEVEL } from '../../wire/feature-level.ts';
import { count, duration, oneOf, poolName, serverTags, text } from '../kinds.ts';
import { key, optional, SECOND, section } from './builders.ts';

/** The configuration keys `cluster.*`. */
export function clusterSection() {
  return section('How brokers work together, if `data.log` is `jetstream`.', {
    address: optional(
      text,
      '`host:port` at which clients reach this particular broker. Without it, sessions are never directed to it.',
    ),
    sessions: key(
      oneOf('owner', 'capacity', 'round-robin', 'stay'),
      'owner',
      'Where to direct SDK sessions, if brokers have addresses: `owner`: workers to the brokers that own their mailboxes, and requesters away from busy brokers. `capacity`: to the least loaded one. `round-robin`: evenly to all. `stay`: never redirect them.',
    ),
    pool: key(poolName, 'default', 'Pool of this broker. Placement rules assign mailboxes to pools.'),
    poolShards: key(
      count(1, 1024),
      '16',
      'Shards of that pool, if this is its first broker. For the default pool it is `shards`.',
    ),
    poolTags: optional(
      serverTags,
      'Only NATS servers with all of these `server_tags` store the shards and blobs of that pool. A change takes effect when all brokers of the pool have it.',
    ),
    poolPayloads: key(
      oneOf('shared', 'confined'),
      'shared',
      '`confined` keeps the payloads, results, output, steps and error texts of that pool out of the history and out of other pools.',
    ),
    featureLevel: optional(
      {
        ...count(MIN_FEATURE_LEVEL, 1000),
        hint: `${MIN_FEATURE_LEVEL} allows a rollback to 0.8.0, the oldest possible one`,
      },
      'Pins the feature level at this value, so that an upgrade can be rolled back. Also applies to a single broker. Default: the level rises when all brokers support a higher one.',
    ),
    pulseMs: key(duration(50, 60 * SECOND), '500ms', 'Heartbeat interval between brokers.'),
    deadAfterMs: key(
      duration(150, 10 * 60 * SECOND),
      '1750ms',
      'Time without heartbeats after which a broker counts as dead, and other brokers take over its shards. A broker whose heartbeats have recently been late gets up to 3.5 s more. At least 3 × `pulseMs`.',
    ),
  }).superRefine((cluster, check) => {
    if (cluster.deadAfterMs >= 3 * cluster.pulseMs) return;
    check.addIssue({
      code: 'custom',
      path: ['deadAfterMs'],
      message: 'must be at least 3 × cluster.pulseMs',
    });
  });
}
