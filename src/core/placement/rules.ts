import { invalid } from '../../std/errors.ts';
import { Glob } from '../../std/glob.ts';
import { bareName } from '../namespace.ts';
import { capabilityMailbox, checkName, routingKey, parseMailbox, regionOf } from '../mailbox-name.ts';

/** Agents named `<prefix><number>`, with a number from `first` to `last` that has no leading zeros. */
export interface AgentRange {
  /** Must not end with a digit. */
  readonly prefix: string;
  readonly first: number;
  readonly last: number;
}

/** Places mailboxes in a pool. Exactly one of the other properties selects them. */
export type PlacementRule<Spread = number> =
  | { readonly pool: string; readonly range: AgentRange }
  /** A glob over whole agent ids, including the region. */
  | { readonly pool: string; readonly agents: string }
  /** Agents whose id ends with `@<region>`. */
  | { readonly pool: string; readonly region: string }
  /**
   * A glob over task types. `spread` splits each matching capability into that many partitions, which may live in
   * different shards and have no order between them. Default 1.
   */
  | { readonly pool: string; readonly taskTypes: string; readonly spread?: Spread };

/** Which mailbox lives in which pool: one document for the whole cluster. */
export interface PlacementRules<Spread = number> {
  /** Increases by one with every change. */
  readonly version: number;
  /** The pool for mailboxes that no rule matches. */
  readonly defaultPool: string;
  /** In order of precedence: the first matching rule applies. */
  readonly rules: readonly PlacementRule<Spread>[];
}

/** A rule as users write it: `spread` may also be `auto`, for one partition in each shard of the pool. */
export type RequestedRule = PlacementRule<number | 'auto'>;

/** Rules as users write them. They are stored with a number in place of each `auto`. */
export type RequestedRules = PlacementRules<number | 'auto'>;

/** Where the rules place a mailbox. */
export interface Placement {
  readonly pool: string;
  /** The number of partitions of a capability (see {@link partition}); 1 if it is not split. */
  readonly spread: number;
}

/** The maximum number of partitions of a capability. */
export const MAX_SPREAD = 256;

/** What may follow the name of a capability: nothing, or the number of a partition. */
export const PARTITION_SUFFIXES: readonly string[] = [
  '',
  ...Array.from({ length: MAX_SPREAD }, (_, n) => `~${n}`),
];

/** The error message for an invalid `spread`. */
export const INVALID_SPREAD = `must be auto, or an integer from 1 to ${MAX_SPREAD}`;

const MAX_RULES = 10_000;
const POOL_NAME = /^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$/;
const CAPABILITY = capabilityMailbox('');
const PARTITION_SUFFIX = /~\d+$/;
const NO_RULE = Infinity;

/**
 * Placement rules, indexed for fast lookups.
 *
 * Exact ids, ranges and regions are looked up directly. Only globs are tried one by one, and only those that take
 * precedence over the best rule found so far.
 */
export class PlacementTable {
  private readonly placements: readonly Placement[];
  private readonly fallback: Placement;
  private readonly agents = new GlobIndex();
  private readonly taskTypes = new GlobIndex();
  private readonly regions = new Map<string, number>();
  private readonly ranges = new Map<string, { first: number; last: number; rule: number }[]>();

  /** @throws HubError `invalid`, as {@link checkPlacementRules} does. */
  constructor(document: PlacementRules) {
    checkPlacementRules(document);
    this.fallback = { pool: document.defaultPool, spread: 1 };
    this.placements = document.rules.map((rule) => ({
      pool: rule.pool,
      spread: 'taskTypes' in rule ? (rule.spread ?? 1) : 1,
    }));
    document.rules.forEach((rule, index) => {
      if ('agents' in rule) this.agents.add(rule.agents, index);
      else if ('taskTypes' in rule) this.taskTypes.add(rule.taskTypes, index);
      else if ('region' in rule) addFirst(this.regions, rule.region, index);
      else {
        const { prefix, first, last } = rule.range;
        const ranges = this.ranges.get(prefix) ?? [];
        ranges.push({ first, last, rule: index });
        this.ranges.set(prefix, ranges);
      }
    });
  }

  /**
   * Decides which pool a mailbox lives in. Replies, dead letters and partitions follow their agent or capability. The
   * broadcast mailbox gets the default pool. Rules match names without their namespace.
   */
  place(mailbox: string): Placement {
    if (this.placements.length === 0) return this.fallback;
    const owner = parseMailbox(routingKey(bareName(mailbox)));
    let rule = NO_RULE;
    if (owner.kind === 'capability')
      rule = this.taskTypes.first(owner.taskType.replace(PARTITION_SUFFIX, ''), NO_RULE);
    else if (owner.kind === 'agent') rule = this.ruleOfAgent(owner.agent);
    return rule === NO_RULE ? this.fallback : this.placements[rule]!;
  }

  private ruleOfAgent(agent: string): number {
    let rule = this.ruleOfNumber(agent);
    if (this.regions.size > 0) rule = Math.min(rule, this.regions.get(regionOf(agent)) ?? NO_RULE);
    return this.agents.first(agent, rule);
  }

  private ruleOfNumber(agent: string): number {
    if (this.ranges.size === 0) return NO_RULE;
    let digits = agent.length;
    while (digits > 0 && isDigit(agent, digits - 1)) digits--;
    const leadingZero = agent[digits] === '0' && digits + 1 < agent.length;
    if (digits === agent.length || leadingZero) return NO_RULE;
    const number = Number(agent.slice(digits));
    const ranges = this.ranges.get(agent.slice(0, digits));
    const found = ranges?.find(({ first, last }) => first <= number && number <= last);
    return found?.rule ?? NO_RULE;
  }
}

/**
 * A capability with a `spread` above 1 is split into the partitions `type:ocr~0` to `type:ocr~<spread - 1>`. Returns
 * the partition that `number`, a non-negative integer, selects. Returns the mailbox itself if `spread` is 1 or the
 * mailbox already is a partition.
 */
export function partition(mailbox: string, spread: number, number: number): string {
  return spread === 1 || PARTITION_SUFFIX.test(mailbox) ? mailbox : `${mailbox}~${number % spread}`;
}

/**
 * Parses the name of a partition, or of its dead letters: `type:ocr~3` → `type:ocr`, 3. Returns `undefined` for any
 * other mailbox. Agents have no partitions: `planner~3` is unrelated to `planner`.
 */
export function parsePartition(
  mailbox: string,
): { readonly base: string; readonly number: number } | undefined {
  const mark = PARTITION_SUFFIX.exec(mailbox)?.index;
  return mark === undefined || !routingKey(mailbox).startsWith(CAPABILITY)
    ? undefined
    : { base: mailbox.slice(0, mark), number: Number(mailbox.slice(mark + 1)) };
}

/** The mailbox without its partition suffix, such as `~0`. */
export function withoutPartition(mailbox: string): string {
  return parsePartition(mailbox)?.base ?? mailbox;
}

/**
 * Validates placement rules.
 *
 * @throws HubError `invalid`, naming the property: `placement.rules[2].range.last`.
 */
export function checkPlacementRules(document: RequestedRules): void {
  const { version, defaultPool, rules } = document;
  checkInteger(version, 0, Number.MAX_SAFE_INTEGER, 'placement.version');
  checkPool(defaultPool, 'placement.defaultPool');
  if (rules.length > MAX_RULES) {
    throw invalid('placement.rules', `has ${rules.length} rules; at most ${MAX_RULES} are allowed`);
  }
  rules.forEach((rule, index) => checkRule(rule, `placement.rules[${index}]`));
}

function checkRule(rule: RequestedRule, field: string): void {
  checkPool(rule.pool, `${field}.pool`);
  const matchers = ['range', 'agents', 'region', 'taskTypes'].filter((member) => member in rule);
  if (matchers.length !== 1) {
    throw invalid(field, 'must have exactly one of range, agents, region, taskTypes');
  }
  if ('spread' in rule && !('taskTypes' in rule)) {
    throw invalid(`${field}.spread`, 'is for rules with taskTypes only: an agent has one mailbox');
  }
  if ('agents' in rule) {
    checkName(rule.agents, `${field}.agents`);
  } else if ('taskTypes' in rule) {
    checkName(rule.taskTypes, `${field}.taskTypes`);
    if (rule.spread !== undefined) checkSpread(rule.spread, `${field}.spread`);
  } else if ('region' in rule) {
    checkName(rule.region, `${field}.region`);
    if (rule.region.includes('@')) throw invalid(`${field}.region`, 'must not contain "@"');
  } else {
    const { prefix, first, last } = rule.range;
    if (prefix !== '') checkName(prefix, `${field}.range.prefix`);
    if (isDigit(prefix, prefix.length - 1)) {
      throw invalid(`${field}.range.prefix`, 'must not end with a digit: the number starts after it');
    }
    checkInteger(first, 0, Number.MAX_SAFE_INTEGER, `${field}.range.first`);
    checkInteger(last, first, Number.MAX_SAFE_INTEGER, `${field}.range.last`);
  }
}

function checkSpread(spread: number | 'auto', field: string): void {
  if (spread === 'auto' || (Number.isInteger(spread) && spread >= 1 && spread <= MAX_SPREAD)) return;
  throw invalid(field, INVALID_SPREAD);
}

function checkPool(pool: string, field: string): void {
  if (!POOL_NAME.test(pool)) {
    throw invalid(field, 'must be 1 to 63 lower-case letters, digits and inner hyphens');
  }
}

function checkInteger(value: number, min: number, max: number, field: string): void {
  if (!Number.isSafeInteger(value) || value < min || value > max) {
    throw invalid(field, `must be an integer from ${min} to ${max}`);
  }
}

/** Finds the first rule with a matching pattern. */
class GlobIndex {
  private readonly literals = new Map<string, number>();
  private readonly globs: { glob: Glob; rule: number }[] = [];

  /** Must be called in the order of the rules. */
  add(pattern: string, rule: number): void {
    const glob = new Glob(pattern);
    if (glob.literal) addFirst(this.literals, pattern, rule);
    else this.globs.push({ glob, rule });
  }

  /** The first rule whose pattern matches, if it comes before `bound`, otherwise `bound`. */
  first(text: string, bound: number): number {
    const found = Math.min(bound, this.literals.get(text) ?? NO_RULE);
    for (const { glob, rule } of this.globs) {
      if (rule >= found) break;
      if (glob.matches(text)) return rule;
    }
    return found;
  }
}

function addFirst(map: Map<string, number>, key: string, rule: number): void {
  if (!map.has(key)) map.set(key, rule);
}

function isDigit(text: string, at: number): boolean {
  const code = text.charCodeAt(at);
  return code >= 0x30 && code <= 0x39;
}
