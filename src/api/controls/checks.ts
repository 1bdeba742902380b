import { globMistake } from '../../config/globs.ts';
import { formatLimit, parseLimit } from '../../config/throttle.ts';
import { separatorMistake } from '../../config/units.ts';
import { checkMailbox, parseMailbox } from '../../core/mailbox-name.ts';
import { parsePartition } from '../../core/placement/rules.ts';
import { invalid } from '../../std/errors.ts';

const MAX_LIMITS = 4;
const MAX_LIMIT_LENGTH = 80;
const LIMIT_ADVICE =
  'use a concurrency limit such as 5 (0 to 1000000), or a rate limit such as 60/1m (1 to 100000 in at most 1d); either can count cost and be shared, as in "90000 cost/1m shared openai"; for each fairness key, write "5 per key", "60/1m per key" or "90000 cost/1m per key"';

/** @throws HubError `invalid` unless the unqualified name is that of an agent or of a whole capability. */
export function checkPausable(mailbox: string): void {
  if (parseMailbox(mailbox).kind === 'broadcast')
    throw invalid('mailbox', 'must be one mailbox; to stop all of them, set a throttle of 0 for "*"');
  checkTaskMailbox(mailbox, 'mailbox');
}

/** @throws HubError `invalid` unless the glob has the form of an agent or of a whole capability. */
export function checkGlob(mailboxes: string): void {
  checkTaskMailbox(mailboxes, 'mailboxes');
}

/** Like {@link checkGlob}, and refuses a glob that is mistyped. A stored one must still be restored and removed. */
export function checkNewGlob(mailboxes: string): void {
  checkGlob(mailboxes);
  const mistake = globMistake(mailboxes);
  if (mistake) throw invalid('mailboxes', `${JSON.stringify(mailboxes)} is not accepted; ${mistake}`);
}

/** The limits in their shortest form, without repetitions. @throws HubError `invalid` */
export function normalizeLimits(limits: readonly string[]): string[] {
  if (limits.length === 0 || limits.length > MAX_LIMITS)
    throw invalid('limits', `must have 1 to ${MAX_LIMITS} entries; ${LIMIT_ADVICE}`);
  const normalized = limits.map((text) => {
    const limit = parseBounded(text);
    if (limit) return formatLimit(limit);
    const shown = text.slice(0, MAX_LIMIT_LENGTH);
    throw invalid(
      'limits',
      `${JSON.stringify(shown)} is not accepted; ${separatorMistake(shown) ?? LIMIT_ADVICE}`,
    );
  });
  return [...new Set(normalized)];
}

/** Whether the text is a limit that {@link normalizeLimits} accepts, and that mailboxes share. */
export function isSharedLimit(text: string): boolean {
  return parseBounded(text)?.shared !== undefined;
}

/** Whether the text is a limit that {@link normalizeLimits} accepts, and that applies to each fairness key. */
export function isLimitPerKey(text: string): boolean {
  return parseBounded(text)?.isPerKey === true;
}

function parseBounded(text: string): ReturnType<typeof parseLimit> {
  return text.length <= MAX_LIMIT_LENGTH ? parseLimit(text) : undefined;
}

function checkTaskMailbox(name: string, field: string): void {
  checkMailbox(name, field);
  const { kind } = parseMailbox(name);
  if (kind === 'reply' || kind === 'dead')
    throw invalid(field, 'must be an agent or type:<capability>; results and dead letters are never held');
  const partition = parsePartition(name);
  if (partition) throw invalid(field, `must be a whole capability; use ${partition.base}`);
}
