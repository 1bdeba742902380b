import { z } from 'zod';
import type { Assignment } from '../../core/placement/assignment.ts';
import type { PlacementRules, RequestedRules } from '../../core/placement/rules.ts';
import { checkPlacementRules, INVALID_SPREAD } from '../../core/placement/rules.ts';
import type { Pools } from '../../core/placement/pools.ts';
import { DEFAULT_POOL } from '../../core/placement/pools.ts';
import { readDocument } from './json.ts';

// Unknown properties are ignored, because the writer may be newer. Only placement rules are strict, because users write
// them.

const count = z.int().nonnegative();
const name = z.string().min(1);

const ResidencySchema = z.object({ tags: z.array(name).readonly(), isConfined: z.boolean() }).readonly();

const MemberSchema = z
  .object({
    id: name,
    address: z.string(),
    joinedAt: z.number(),
    version: z.string(),
    level: count,
    heldLevel: count.optional(),
    draining: z.boolean(),
    pool: name.default(DEFAULT_POOL),
    residency: ResidencySchema.optional(),
  })
  .readonly();

const PoolsSchema = z
  .array(
    z
      .object({ name, first: count, shards: z.int().positive(), residency: ResidencySchema.optional() })
      .readonly(),
  )
  .min(1)
  .readonly()
  .refine((pools) => pools.every(({ first }, at) => first === (at === 0 ? 0 : end(pools[at - 1]!))), {
    message: 'the shards of each pool must directly follow those of the previous pool',
  });

const RuleSchema = z.strictObject({
  pool: z.string(),
  range: z.strictObject({ prefix: z.string(), first: z.number(), last: z.number() }).readonly().optional(),
  agents: z.string().optional(),
  region: z.string().optional(),
  taskTypes: z.string().optional(),
  spread: z.number().optional(),
});

const PlacementSchema = z.strictObject({
  version: z.number().default(0),
  defaultPool: z.string().default(DEFAULT_POOL),
  rules: z.array(RuleSchema).readonly(),
});

const RequestedRulesSchema = PlacementSchema.extend({
  rules: z.array(
    RuleSchema.extend({ spread: z.union([z.number(), z.literal('auto')], INVALID_SPREAD).optional() }),
  ),
});

const AssignmentSchema = z.object({
  owners: z.array(z.string()).readonly(),
  pins: z.record(z.string().regex(/^\d+$/), name).readonly().default({}),
});

const LoadReportSchema = z
  .object({
    loadScore: z.number().min(0).max(1),
    agents: count,
    sessions: count,
    tasksPerSecond: z.number().nonnegative(),
    draining: z.boolean().optional(),
    isBehind: z.boolean().optional(),
    reachesLog: z.boolean().optional(),
    utilization: z.number().min(0).max(1).exactOptional(),
    shards: z
      .array(z.tuple([count, count]).readonly())
      .readonly()
      .exactOptional(),
    suggested: z.array(count).readonly().exactOptional(),
    isLowOnMemory: z.boolean().exactOptional(),
    workers: z
      .array(z.tuple([name, count]).readonly())
      .readonly()
      .optional(),
    full: z.array(z.tuple([count, z.string(), z.string()]).readonly()).readonly(),
    crowded: z
      .array(z.tuple([count, z.string()]).readonly())
      .readonly()
      .optional(),
    recipients: z.array(z.tuple([count, count]).readonly()).readonly(),
    recipientsOf: z
      .array(z.tuple([count, name, count]).readonly())
      .readonly()
      .optional(),
    namespaces: z
      .array(z.tuple([z.string(), count, count, count, count]).readonly())
      .readonly()
      .optional(),
  })
  .readonly();

const HeartbeatSchema = z
  .object({
    id: name,
    n: count,
    at: z.number().optional(),
    leaving: z.boolean().default(false),
    claims: z.array(z.tuple([count, count, count]).readonly()).readonly(),
    vitals: LoadReportSchema,
  })
  .readonly();

const HandoverRequestSchema = z.object({ shard: count, by: name, revision: count }).readonly();

/** A broker's membership entry in the cluster store. */
export type MemberDocument = z.output<typeof MemberSchema>;

/** The message that each broker periodically broadcasts to the others. */
export interface Heartbeat extends z.output<typeof HeartbeatSchema> {
  /** Increases with every heartbeat of this broker. */
  readonly n: number;
  /**
   * When it was sent, in Unix milliseconds on the sender's clock. Optional, like the newer fields of the load report: a
   * broker that is too old must be heard to be refused.
   */
  readonly at?: number | undefined;
  /** Whether the broker is stopping, so that the others need not wait for the failure timeout. */
  readonly leaving: boolean;
  /** The shards that the broker owns, each with its epoch. */
  readonly claims: readonly (readonly [shard: number, revision: number, counter: number])[];
}

/** A broker's request to the current owner of a shard to hand the shard over. */
export interface HandoverRequest extends z.output<typeof HandoverRequestSchema> {
  /** The id of the broker that should own the shard. */
  readonly by: string;
  /** The revision of the assignment that names the new owner. */
  readonly revision: number;
}

/** Writes the document of a broker as JSON. */
export function writeMember(member: MemberDocument): string {
  return JSON.stringify(member);
}

/** @throws HubError `invalid` if the text is not the document of a broker. */
export function readMember(text: string): MemberDocument {
  return readDocument('member document', MemberSchema, text);
}

/** Writes the assignment as JSON. */
export function writeAssignment(assignment: Assignment): string {
  return JSON.stringify(assignment);
}

/** @throws HubError `invalid` if the text is not an assignment. */
export function readAssignment(text: string): Assignment {
  return readDocument('assignment', AssignmentSchema, text);
}

/** Writes the pools as JSON. */
export function writePools(pools: Pools): string {
  return JSON.stringify(pools);
}

/** @throws HubError `invalid` if the text is not a valid list of pools. */
export function readPools(text: string): Pools {
  return readDocument('list of pools', PoolsSchema, text);
}

/** Writes placement rules as JSON, in the format that users write, too. */
export function writePlacement(rules: PlacementRules): string {
  return JSON.stringify(rules, null, 2);
}

/** @throws HubError `invalid` if the text does not contain valid placement rules; it names the property. */
export function readPlacement(text: string): PlacementRules {
  const rules = readDocument('placement', PlacementSchema, text) as PlacementRules;
  checkPlacementRules(rules);
  return rules;
}

/** Like {@link readPlacement}, for rules that a user has written. */
export function readRequestedRules(text: string): RequestedRules {
  const rules = readDocument('placement', RequestedRulesSchema, text) as RequestedRules;
  checkPlacementRules(rules);
  return rules;
}

/** Writes a heartbeat for the bus, as JSON. */
export function writeHeartbeat(heartbeat: Heartbeat): Buffer {
  return Buffer.from(JSON.stringify(heartbeat));
}

/** @throws HubError `invalid` if the bytes are not a heartbeat. */
export function readHeartbeat(bytes: Buffer): Heartbeat {
  return readDocument('heartbeat', HeartbeatSchema, bytes.toString('utf8'));
}

/** Writes a handover request for the bus, as JSON. */
export function writeHandoverRequest(request: HandoverRequest): Buffer {
  return Buffer.from(JSON.stringify(request));
}

/** @throws HubError `invalid` if the bytes are not a handover request. */
export function readHandoverRequest(bytes: Buffer): HandoverRequest {
  return readDocument('handover request', HandoverRequestSchema, bytes.toString('utf8'));
}

function end({ first, shards }: { readonly first: number; readonly shards: number }): number {
  return first + shards;
}
