/** Who may answer a question. See `agenthub.v1.Question.answerers`. Pure. */
import { HubError, invalid } from '../std/errors.ts';
import { Glob } from '../std/glob.ts';
import { ownRequesterOf } from './own-requester.ts';

/** The principal that has sent an input, with its groups at that time. */
export interface Sender {
  readonly name: string;
  readonly groups: readonly string[];
  /** Whether `groups` may be incomplete. */
  readonly hasUnknownGroups: boolean;
}

/** The name of a task token's holder is this prefix, and the name of the token's creator. */
export const TASK_TOKEN_PREFIX = 'task-token:';

const GROUP_PREFIX = 'group:';
const LOCAL_ADVICE =
  'send a token, or give local callers a group for development: --auth-local-groups, or --local-groups with --dev';
const MAX_PATTERNS = 32;
const MAX_PATTERN_BYTES = 512;
const PATTERN = /^!?(\*|loopback|anonymous|(group|token|jwt|serviceaccount|cert|task-token):\P{Cc}+)$/u;

/** A sender as a plain object. */
export function plainSender({ name, groups, hasUnknownGroups }: Sender): Sender & { groups: string[] } {
  return { name, groups: [...groups], hasUnknownGroups };
}

/** @throws HubError `invalid` unless the patterns are well-formed, and at least one of them is no exclusion. */
export function checkAnswerers(answerers: readonly string[], field = 'answerers'): void {
  if (answerers.length > MAX_PATTERNS)
    throw invalid(field, `must have at most ${MAX_PATTERNS} patterns; name a group`);
  for (const pattern of answerers) {
    if (Buffer.byteLength(pattern) > MAX_PATTERN_BYTES)
      throw invalid(field, `must have patterns of at most ${MAX_PATTERN_BYTES} bytes`);
    if (PATTERN.test(pattern)) continue;
    const examples = 'group:clerks, token:payments or jwt:*@example.org';
    throw invalid(field, `must have patterns such as ${examples}, not ${JSON.stringify(pattern)}`);
  }
  if (answerers.every(isExclusion))
    throw invalid(field, 'must name someone who may answer, such as group:clerks or *');
}

/** Whether a wait accepts the inputs of a sender. A wait without patterns accepts every sender, even an unknown one. */
export function mayAnswer(answerers: readonly string[] | undefined, sender: Sender | undefined): boolean {
  if (!answerers?.length) return true;
  if (!sender) return false;
  return (
    answerers.some((pattern) => !isExclusion(pattern) && matches(pattern, sender)) &&
    !answerers.some((pattern) => isExclusion(pattern) && excludes(pattern.slice(1), sender))
  );
}

/** @throws HubError `permission` unless {@link mayAnswer}. */
export function requireAnswerer(answerers: readonly string[] | undefined, sender: Sender | undefined): void {
  if (!answerers || mayAnswer(answerers, sender)) return;
  const who = sender?.name ?? 'an unknown sender';
  const advice = who === 'loopback' ? `; ${LOCAL_ADVICE}` : '';
  throw new HubError(
    'permission',
    `${who} may not answer this question; its answerers are ${answerers.join(', ')}${advice}`,
    {
      field: 'answerers',
    },
  );
}

function isExclusion(pattern: string): boolean {
  return pattern.startsWith('!');
}

function matches(pattern: string, { name, groups }: Sender): boolean {
  const glob = new Glob(pattern);
  // A handler may name the requester of its task, which is an escaped form of the principal.
  if (!pattern.startsWith(GROUP_PREFIX)) return glob.matches(name) || pattern === ownRequesterOf(name);
  return groups.some((group) => glob.matches(GROUP_PREFIX + group));
}

/** An excluded principal must not answer through a task token, which has its creator's name and not the groups. */
function excludes(pattern: string, sender: Sender): boolean {
  if (matches(pattern, sender)) return true;
  const isTaskToken = sender.name.startsWith(TASK_TOKEN_PREFIX);
  if (pattern.startsWith(GROUP_PREFIX)) return isTaskToken || sender.hasUnknownGroups;
  return isTaskToken && matches(pattern, { ...sender, name: sender.name.slice(TASK_TOKEN_PREFIX.length) });
}
