/** Who may answer a question. See `agenthub.v1.Question.answerers`. Pure. */
import { HubError, invalid } from '../std/errors.ts';
import { Glob } from '../std/glob.ts';
import { ownRequesterOf } from './own-requester.ts';

/** What a policy withholds from a principal, for one task. See `agenthub.v1.InputSender`. */
export interface Standing {
  readonly lacksManage?: boolean;
  readonly isNotRequester?: boolean;
  readonly managesAsAgent?: boolean;
}

/** The principal that has sent an input, with its groups and its standing at that time. */
export interface Sender extends Standing {
  readonly name: string;
  readonly groups: readonly string[];
  /** Whether `groups` may be incomplete. */
  readonly hasUnknownGroups: boolean;
}

/** The name of a task token's holder is this prefix, and the name of the token's creator. */
export const TASK_TOKEN_PREFIX = 'task-token:';

/** The pattern for whoever may be the requester of the task. */
export const REQUESTER = 'requester';

/** The answerers of a question that a protocol puts to its caller: the requester, and whoever has `manage`. */
export const REQUESTER_OR_MANAGER: readonly string[] = [REQUESTER, '*'];

const GROUP_PREFIX = 'group:';
const LOCAL_ADVICE =
  'send a token, or give local callers a group for development: --auth-local-groups, or --local-groups with --dev';
const TASK_TOKEN_ADVICE =
  "a task token has neither its creator's name nor groups, so answer with your own token";
const MAX_PATTERNS = 32;
const MAX_PATTERN_BYTES = 512;
const PATTERN = /^!?(\*|loopback|anonymous|(group|token|jwt|serviceaccount|cert|task-token):\P{Cc}+)$/u;

/** A sender as a plain object. */
export function plainSender(sender: Sender): Sender & { groups: string[] } {
  const { name, groups, hasUnknownGroups, lacksManage, isNotRequester } = sender;
  const standing = { ...(lacksManage && { lacksManage }), ...(isNotRequester && { isNotRequester }) };
  return { name, groups: [...groups], hasUnknownGroups, ...standing };
}

/** The sender of an input that a root passes on. The root's own agent has requested the descendants, and does not manage them. */
export function throughRoot<T extends Sender>(sender: T): T {
  return sender.managesAsAgent ? { ...sender, lacksManage: true, isNotRequester: false } : sender;
}

/** @throws HubError `invalid` unless the patterns are well-formed, and at least one of them is no exclusion. */
export function checkAnswerers(answerers: readonly string[], field = 'answerers'): void {
  if (answerers.length > MAX_PATTERNS)
    throw invalid(field, `must have at most ${MAX_PATTERNS} patterns; name a group`);
  for (const pattern of answerers) {
    if (Buffer.byteLength(pattern) > MAX_PATTERN_BYTES)
      throw invalid(field, `must have patterns of at most ${MAX_PATTERN_BYTES} bytes`);
    if (pattern === REQUESTER || PATTERN.test(pattern)) continue;
    const examples = 'requester, group:clerks, token:payments or jwt:*@example.org';
    throw invalid(field, `must have patterns such as ${examples}, not ${JSON.stringify(pattern)}`);
  }
  if (answerers.every(isExclusion))
    throw invalid(field, 'must name someone who may answer, such as group:clerks or *');
}

/** Whether a wait accepts the inputs of a sender. A wait without patterns is like one with `*`, but accepts an unknown sender. */
export function mayAnswer(answerers: readonly string[] | undefined, sender: Sender | undefined): boolean {
  if (!answerers?.length) return !sender?.lacksManage;
  if (!sender || (sender.lacksManage && sender.isNotRequester)) return false;
  return (
    answerers.some((pattern) => !isExclusion(pattern) && admits(pattern, sender)) &&
    !answerers.some((pattern) => isExclusion(pattern) && excludes(pattern.slice(1), sender))
  );
}

/** Why a wait refuses the sender, if the only reason is that it lacks `manage`. */
export function standingRefusal(
  answerers: readonly string[] | undefined,
  sender: Sender | undefined,
): string | undefined {
  if (!sender?.lacksManage || mayAnswer(answerers, sender)) return undefined;
  if (!mayAnswer(answerers, { ...sender, lacksManage: false })) return undefined;
  return `that needs "manage" on the task's mailbox, unless the handler names "${REQUESTER}" among the answerers`;
}

/** @throws HubError `permission` unless {@link mayAnswer}. */
export function requireAnswerer(answerers: readonly string[] | undefined, sender: Sender | undefined): void {
  if (mayAnswer(answerers, sender)) return;
  const who = sender?.name ?? 'an unknown sender';
  const tokenAdvice = who.startsWith(TASK_TOKEN_PREFIX) ? `; ${TASK_TOKEN_ADVICE}` : '';
  const advice = who === 'loopback' ? `; ${LOCAL_ADVICE}` : tokenAdvice;
  const why = standingRefusal(answerers, sender) ?? `its answerers are ${answerers?.join(', ')}${advice}`;
  throw new HubError('permission', `${who} may not answer this question; ${why}`, { field: 'answerers' });
}

function isExclusion(pattern: string): boolean {
  return pattern.startsWith('!');
}

function admits(pattern: string, sender: Sender): boolean {
  if (pattern === REQUESTER) return !sender.isNotRequester;
  return pattern === '*' ? !sender.lacksManage : matches(pattern, sender);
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
