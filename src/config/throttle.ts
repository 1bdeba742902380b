import { parseMailbox } from '../core/mailbox-name.ts';
import { parsePartition } from '../core/placement/rules.ts';
import { globMistake, WILDCARD_CURE } from './globs.ts';
import { itemsOf, parseEach } from './kinds.ts';
import type { Kind } from './kinds.ts';
import { formatDuration, parseDuration, separatorMistake } from './units.ts';

/** What follows the `=` of a throttle: `5`, `60/1m`, `90000 cost/1m`, each optionally followed by `per key` and `shared <name>`. */
interface LimitSetting {
  readonly max: number;
  /** Length of the period in milliseconds. 0: `max` limits what runs at a time. */
  readonly perMs: number;
  /** Set if `max` is the cost of tasks instead of their number. */
  readonly countsCost?: true;
  /** Set if each fairness key has the limit. */
  readonly isPerKey?: true;
  /** The name under which mailboxes share the limit. */
  readonly shared?: string;
  /** Set if the broker has chosen that name, which is then not shown. */
  readonly isImplicit?: true;
}

/** A throttle for each mailbox that matches, written as `type:gpt-*=5` or `type:crawl=60/1m`. */
export interface ThrottleSetting extends LimitSetting {
  readonly mailboxes: string;
}

/** Bounded because the time of each start within a period is stored. */
const MAX_STARTS = 100_000;
const MAX_RUNNING = 1_000_000;
const DAY = 86_400_000;

const LIMIT = String.raw`(\d(?:_?\d){0,11})(\s*cost)?(?:\s*/\s*(.+?))?(\s+per\s+key)?(?:\s+shared\s+([\w.-]{1,32}))?`;
const THROTTLE = new RegExp(String.raw`^(\S+?)\s*=\s*${LIMIT}$`);

/** Parses a throttle; undefined if `text` is not one. */
export function parseThrottle(text: string): ThrottleSetting | undefined {
  const [, mailboxes, digits, cost, period, perKey, shared] = THROTTLE.exec(text.trim()) ?? [];
  if (mailboxes === undefined || mailboxesMistake(mailboxes) !== undefined) return undefined;
  const max = Number(digits!.replaceAll('_', ''));
  const perMs = period === undefined ? 0 : (parseDuration(/^\d/.test(period) ? period : `1${period}`) ?? 0);
  if (period !== undefined && (max < 1 || perMs < 1 || perMs > DAY)) return undefined;
  if (cost === undefined && max > (perMs === 0 ? MAX_RUNNING : MAX_STARTS)) return undefined;
  // Parents that wait for their sub-tasks would hold a key's cost without a period, and block those sub-tasks.
  if (perKey !== undefined && perMs === 0 && (cost !== undefined || max === 0)) return undefined;
  return {
    mailboxes,
    max,
    perMs,
    ...(cost === undefined ? {} : { countsCost: true }),
    ...(perKey === undefined ? {} : { isPerKey: true }),
    ...(shared === undefined ? {} : { shared }),
  };
}

/** What is wrong with a text that {@link parseThrottle} refuses, with the cure, if it is a usual mistake. */
export function throttleMistake(text: string): string | undefined {
  const [, mailboxes = text, limit] = /^(.*?)\s*=([^=]*)$/s.exec(text.trim()) ?? [];
  return mailboxesMistake(mailboxes) ?? separatorMistake(limit);
}

function mailboxesMistake(glob: string): string | undefined {
  const { kind } = parseMailbox(glob);
  if (kind === 'reply' || kind === 'dead')
    return 'results and dead letters are never held; name an agent or type:<capability>';
  const partition = parsePartition(glob);
  if (partition) return `a limit applies to a whole capability; write ${partition.base}`;
  if (glob === 'type:') return 'a capability must follow type:; write type:* for all of them';
  if (/[,;]|=$|=type:/.test(glob))
    return `${glob} would be one name; write one glob, one = and one limit (${WILDCARD_CURE})`;
  return globMistake(glob);
}

/** Parses what follows the `=` of a throttle; undefined if `text` is not that. */
export function parseLimit(text: string): LimitSetting | undefined {
  const throttle = parseThrottle(`*=${text}`);
  if (!throttle) return undefined;
  const { mailboxes, ...limit } = throttle;
  return mailboxes === '*' ? limit : undefined;
}

/** The shortest form of a limit; {@link parseLimit} accepts it. */
export function formatLimit({ max, perMs, countsCost, isPerKey, shared, isImplicit }: LimitSetting): string {
  const period = perMs === 0 ? '' : `/${formatDuration(perMs)}`;
  return `${max}${countsCost ? ' cost' : ''}${period}${isPerKey ? ' per key' : ''}${shared === undefined || isImplicit ? '' : ` shared ${shared}`}`;
}

/** Several throttles: a list, or one comma-separated string. */
export const throttles: Kind<readonly ThrottleSetting[]> = {
  secret: false,
  accepts: 'throttles: a mailbox or a glob, `=`, and a concurrency limit or a rate limit',
  hint: 'such as type:gpt-*=5 or type:crawl=60/1m; 0 pauses',
  parse: (input) => parseEach(input, parseThrottle),
  mistake: (input) => {
    const items = itemsOf(input) ?? [];
    const at = items.findIndex((item) => parseThrottle(item) === undefined);
    // The comma in `type:a=1,500/1m` has ended an item.
    const isRest = at > 0 && /^\d{3}[^=]*$/.test(items[at]!);
    return throttleMistake(items.slice(isRest ? at - 1 : at, at + 1).join(','));
  },
  format: (list) => list.map((throttle) => `${throttle.mailboxes}=${formatLimit(throttle)}`).join(', '),
};
