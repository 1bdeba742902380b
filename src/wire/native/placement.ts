import type { MessageInitShape } from '@bufbuild/protobuf';
import type { RequestedRule, RequestedRules } from '../../core/placement/rules.ts';
import { checkPlacementRules } from '../../core/placement/rules.ts';
import { DEFAULT_POOL } from '../../core/placement/pools.ts';
import { invalid } from '../../std/errors.ts';
import type { PlacementRule as RuleMessage } from '../gen/agenthub/v1/admin_pb.ts';
import type { PlacementRuleSchema } from '../gen/agenthub/v1/admin_pb.ts';

/** The fields for rules that `SetPlacementRequest` and `Placement` have in common. */
interface RulesMessage {
  readonly version: bigint;
  readonly defaultPool: string;
  readonly rules: readonly RuleMessage[];
}

/** Converts rules to messages of `agenthub.v1`. */
export function writeRules({ version, defaultPool, rules }: RequestedRules) {
  return { version: BigInt(version), defaultPool, rules: rules.map(writeRule) };
}

/** @throws HubError `invalid` if the rules are invalid, naming the property. */
export function readRules({ version, defaultPool, rules }: RulesMessage): RequestedRules {
  const read = {
    version: Number(version),
    defaultPool: defaultPool === '' ? DEFAULT_POOL : defaultPool,
    rules: rules.map(readRule),
  };
  checkPlacementRules(read);
  return read;
}

function writeRule(rule: RequestedRule): MessageInitShape<typeof PlacementRuleSchema> {
  const { pool } = rule;
  if ('agents' in rule) return { pool, match: { case: 'agents', value: rule.agents } };
  if ('region' in rule) return { pool, match: { case: 'region', value: rule.region } };
  if ('taskTypes' in rule) {
    const split = rule.spread === 'auto' ? { autoSpread: true } : { spread: rule.spread ?? 0 };
    return { pool, match: { case: 'taskTypes', value: rule.taskTypes }, ...split };
  }
  const { prefix, first, last } = rule.range;
  return { pool, match: { case: 'range', value: { prefix, first: BigInt(first), last: BigInt(last) } } };
}

function readRule({ pool, match, spread, autoSpread }: RuleMessage, index: number): RequestedRule {
  const field = `placement.rules[${index}]`;
  if (autoSpread && spread !== 0) throw invalid(field, 'must not have both spread and auto_spread');
  const split = autoSpread ? { spread: 'auto' as const } : spread === 0 ? {} : { spread };
  switch (match.case) {
    case 'range': {
      const { prefix, first, last } = match.value;
      return { pool, range: { prefix, first: Number(first), last: Number(last) }, ...split };
    }
    case 'agents':
      return { pool, agents: match.value, ...split };
    case 'region':
      return { pool, region: match.value, ...split };
    case 'taskTypes':
      return { pool, taskTypes: match.value, ...split };
    case undefined:
      throw invalid(field, 'must have one of range, agents, region, task_types');
  }
}
