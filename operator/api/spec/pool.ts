import { z } from 'zod';
import { MAX_SPREAD } from '../../../src/core/placement/rules.ts';
import { passThrough, withRules } from '../schema.ts';
import { BROKER_RESOURCES, resources, topology } from './pods.ts';

/** Maximum number of brokers in a cluster, and in a pool. */
export const MAX_REPLICAS = 256;
/** The number of brokers to which an idle pool shrinks by default. */
export const DEFAULT_MIN_REPLICAS = 2;
/** Maximum number of shards in a pool. */
export const MAX_SHARDS = 1024;
const MAX_WORKERS = 16;

const ONE_MATCHER =
  '[has(self.agents), has(self.range), has(self.taskTypes), has(self.region)].filter(m, m).size() == 1';

/** A CEL expression for whether the pool in a variable takes the mailboxes that no rule matches. */
export function isDefaultPool(variable: string): string {
  return `(${variable}.name == 'default' || ${variable}.rules.size() == 0)`;
}

const rule = withRules(
  z
    .object({
      agents: z
        .string()
        .min(1)
        .max(256)
        .optional()
        .describe('A glob for agent ids, including the region: `billing-*`.'),
      range: withRules(
        z
          .object({
            prefix: z
              .string()
              .max(256)
              .describe("Prefix of the ids, such as `agents_`. It can't end with a digit."),
            first: z.int().min(0).describe('The first number.'),
            last: z.int().min(0).describe('The last number.'),
          })
          .optional()
          .describe('Agents `<prefix><number>`, such as `agents_1` to `agents_1000`, without leading zeros.'),
        { rule: 'self.first <= self.last', message: 'first must not be greater than last' },
        {
          rule: "!self.prefix.matches('[0-9]$')",
          message: 'prefix must not end with a digit: the number starts after it',
        },
      ),
      region: z
        .string()
        .min(1)
        .max(256)
        .regex(/^[^@]+$/)
        .optional()
        .describe('Agents whose id ends with `@<region>`.'),
      taskTypes: z.string().min(1).max(256).optional().describe('A glob for task types: `ocr-*`.'),
      spread: z
        .union([z.int().min(1).max(MAX_SPREAD), z.literal('auto')])
        .optional()
        .describe(
          'Number of partitions of each matching task type, so that a busy type can use several brokers. `auto`: one for each shard of the pool. There is no ordering across partitions.',
        ),
    })
    .describe('A rule for mailboxes: exactly one of agents, range, region and taskTypes.'),
  {
    rule: ONE_MATCHER,
    message: 'give exactly one of agents, range, region and taskTypes; make one rule for each',
  },
  {
    rule: '!has(self.spread) || has(self.taskTypes)',
    message: 'spread is for rules with taskTypes only: an agent has one mailbox',
    fieldPath: '.spread',
  },
);

/** `spec.pools[]`: a group of brokers, and the rules for its mailboxes. */
export const pool = withRules(
  z
    .object({
      name: z
        .string()
        .min(1)
        .max(20)
        .regex(/^[a-z]([-a-z0-9]*[a-z0-9])?$/)
        .describe('Name of the pool. Its pods are named `<cluster>-<pool>-<number>`.'),
      rules: z
        .array(rule)
        .max(256)
        .default([])
        .describe(
          'Placement rules for the mailboxes of this pool. The first matching rule applies, in the order of pools and rules. The default pool takes all other mailboxes: it is the pool called `default`, or the pool without rules.',
        ),
      replicas: z
        .int()
        .min(0)
        .max(MAX_REPLICAS)
        .optional()
        .describe(
          'Brokers of this pool, unless autoscaling decides. For the default pool, set `spec.replicas` instead. Default: minReplicas.',
        ),
      minReplicas: z
        .int()
        .min(1)
        .max(MAX_REPLICAS)
        .default(DEFAULT_MIN_REPLICAS)
        .describe('Minimum number of brokers with autoscaling.'),
      maxReplicas: z
        .int()
        .min(1)
        .max(MAX_REPLICAS)
        .default(10)
        .describe('Maximum number of brokers with autoscaling.'),
      shards: z
        .int()
        .min(1)
        .max(MAX_SHARDS)
        .optional()
        .describe("Shards of this pool. Default: `spec.shards`. Can't be changed once the pool exists."),
      natsTags: z
        .array(
          z
            .string()
            .max(128)
            .regex(/^[\w.:/=-]+$/),
        )
        .max(16)
        .default([])
        .describe(
          'Only NATS servers with all of these `server_tags` store the shards and blobs of this pool. Needs `nats.external`.',
        ),
      payloads: z
        .enum(['shared', 'confined'])
        .default('shared')
        .describe(
          '`confined` keeps the payloads, results, output, steps and error texts of this pool out of the history and out of other pools.',
        ),
      workers: z
        .int()
        .min(1)
        .max(MAX_WORKERS)
        .default(1)
        .describe(
          'Broker processes in each pod, to use as many cores. Replicas times this number must not exceed the shards. Scaling targets for tasks and agents are per broker process. Raise requests and limits accordingly.',
        ),
      resources: resources(
        BROKER_RESOURCES,
        'Requests and limits of the container. A broker uses little more than one core, and refuses publishes above 70 % of its memory limit.',
      ),
      topology,
      podTemplate: passThrough(
        'Merged into the pod template of this pool, after `spec.podTemplate` and by the same rules.',
      ).optional(),
    })
    .describe('A group of brokers with its own shards, replicas and nodes.'),
  {
    rule: 'self.minReplicas <= self.maxReplicas',
    message: 'minReplicas must not be greater than maxReplicas',
    fieldPath: '.minReplicas',
  },
  {
    rule: `!has(self.replicas) || !${isDefaultPool('self')}`,
    message: 'the number of brokers of the default pool is spec.replicas; set that',
    fieldPath: '.replicas',
  },
  {
    rule: "self.name != 'nats'",
    message: "a pool can't be called nats: the cluster's NATS servers use that name; choose another name",
    fieldPath: '.name',
  },
  {
    rule: 'has(self.shards) == has(oldSelf.shards) && (!has(self.shards) || self.shards == oldSelf.shards)',
    message:
      "shards of a pool can't be changed: the layout of its log depends on them; add a pool with more shards and move the rules there, and the tasks follow without downtime",
    fieldPath: '.shards',
  },
);
