/**
 * The options that a publisher can give a task. The HTTP parameters, the flags of `task publish`, reruns, the console's
 * curl command, and the checks of the TypeScript SDK and the broker derive from this table.
 */
import type { Task } from '../../gen/agenthub/v1/task_pb.ts';

/** The values of an option. The protocol has 0, `false` or '' for an option that is not set. */
export type OptionType =
  | { readonly kind: 'boolean' }
  | { readonly kind: 'text'; readonly maxBytes: number }
  | { readonly kind: 'integer'; readonly min: number; readonly max: number }
  /** An enum of the protocol, whose values are numbered from 1. */
  | { readonly kind: 'choice'; readonly choices: readonly string[] }
  /** Milliseconds. Only the HTTP API enforces the range: the command line and the SDKs have wider ones. */
  | { readonly kind: 'duration'; readonly min: number; readonly max: number }
  /** Unix milliseconds. */
  | { readonly kind: 'time' }
  /** A message or a map. Each interface has its own syntax and checks for it. */
  | { readonly kind: 'structure' };

/** A row of {@link TASK_OPTIONS}. */
interface OptionRow {
  readonly type: OptionType;
  /** The option that must also be set. */
  readonly requires?: keyof Task;
  /** Whether a copy of the task, such as a rerun, has the option. */
  readonly copy: 'always' | 'never' | 'unless-passed';
  /** Whether HTTP documents and `task get` show the option as it was published. */
  readonly isShown?: true;
  /** The name in the SDK's `TaskInput`, if it differs from that of the field. */
  readonly input?: string;
  /** The query parameter of the HTTP API. Its default name is that of the field. */
  readonly parameter?: { readonly name?: string; readonly help: string };
  /** The flag of `task publish`. `value` is the placeholder in the help, if the type has no usual one. */
  readonly flag?: {
    readonly name: string;
    readonly alias?: string;
    readonly value?: string;
    readonly allowsEmpty?: true;
    readonly help: string;
  };
}

/** The names of `agenthub.v1.Priority`. */
export const PRIORITIES = ['low', 'medium', 'high', 'critical', 'urgent'] as const;

/** The names of `agenthub.v1.BusyPolicy`. */
export const BUSY_POLICIES = ['queue', 'replace', 'interrupt', 'reject'] as const;

/** The largest cost that the protocol can carry. */
export const MAX_COST = 0xffff_ffff;

const DAY_MS = 86_400_000;

/** A key and a context id have the same limit, because the context id often serves as a key. */
const KEY = { kind: 'text', maxBytes: 1024 } as const;

/** The options, by their fields in `agenthub.v1.Task`, and in the order of the command line's help. */
export const TASK_OPTIONS = {
  keepResult: {
    type: { kind: 'boolean' },
    copy: 'always',
    flag: {
      name: '--keep-result',
      help: 'keep the result after it is delivered: repeating the command with the same --id and --wait prints it again, and neither Ctrl-C nor --timeout cancels the task',
    },
  },
  retain: {
    type: { kind: 'boolean' },
    copy: 'always',
  },
  priority: {
    type: { kind: 'choice', choices: PRIORITIES },
    copy: 'always',
    parameter: { help: 'Default: that of the `parent`, or `medium`.' },
    flag: {
      name: '--priority',
      value: 'level',
      help: 'higher priorities go first (default: medium, or that of --parent)',
    },
  },
  deadlineMs: { type: { kind: 'time' }, copy: 'unless-passed', input: 'deadline' },
  ttlMs: {
    type: { kind: 'duration', min: 1, max: 3650 * DAY_MS },
    copy: 'always',
    parameter: { name: 'ttl', help: 'Time after which the task expires instead of being delivered.' },
    flag: { name: '--deadline', help: 'expire the task if no worker is running it by then' },
  },
  // A copy starts at once, and runs once.
  notBeforeMs: { type: { kind: 'time' }, copy: 'never' },
  delayMs: {
    type: { kind: 'duration', min: 0, max: 3650 * DAY_MS },
    copy: 'never',
    input: 'delay',
    parameter: { name: 'delay', help: 'Time before the task may be delivered.' },
    flag: { name: '--delay', help: 'wait this long before delivering the task' },
  },
  repeat: {
    type: { kind: 'structure' },
    copy: 'never',
  },
  maxAttempts: {
    type: { kind: 'integer', min: 1, max: 255 },
    copy: 'always',
    parameter: { help: 'Attempts before the task becomes a dead letter.' },
    flag: { name: '--max-attempts', help: 'attempts before it becomes a dead letter' },
  },
  backoffMs: {
    type: { kind: 'duration', min: 1, max: DAY_MS },
    copy: 'always',
    parameter: { name: 'backoff', help: 'Delay before the second attempt. It doubles with each attempt.' },
    flag: { name: '--backoff', help: 'delay before the second attempt; doubles with each attempt' },
  },
  maxRunMs: {
    type: { kind: 'duration', min: 1, max: 49 * DAY_MS },
    copy: 'always',
    parameter: { name: 'maxRun', help: 'Time limit for an attempt.' },
    flag: { name: '--max-run', help: 'time limit for an attempt' },
  },
  contentType: {
    type: { kind: 'text', maxBytes: Infinity },
    copy: 'always',
    flag: {
      name: '--content-type',
      value: 'type',
      allowsEmpty: true,
      help: 'media type of the payload (default: text/plain for an argument or a line). A file or standard input is published unchanged, unless this is text/plain or JSON: then it must be UTF-8, and a byte order mark is removed. JSON must be valid',
    },
  },
  headers: { type: { kind: 'structure' }, copy: 'always' },
  contextId: {
    type: KEY,
    copy: 'always',
    parameter: { name: 'context', help: 'The conversation that the task belongs to.' },
    flag: {
      name: '--context',
      value: 'id',
      allowsEmpty: true,
      help: 'conversation that the task belongs to',
    },
  },
  serialKey: {
    type: KEY,
    copy: 'always',
    isShown: true,
    parameter: { help: 'Tasks of the mailbox with this key run one at a time, in order.' },
    flag: {
      name: '--serial-key',
      alias: '--key',
      help: 'serial key: the tasks of the mailbox with this key run one at a time, in order',
    },
  },
  ifBusy: {
    type: { kind: 'choice', choices: BUSY_POLICIES },
    requires: 'serialKey',
    // With its busy policy, a copy of old work would cancel newer tasks.
    copy: 'never',
    isShown: true,
    parameter: {
      help: 'If an earlier task with the `serialKey` has not ended: wait, cancel those that have not started, cancel all, or respond with 409. Default: `queue`.',
    },
    flag: {
      name: '--if-busy',
      value: 'action',
      help: 'with --serial-key, if an earlier task with that key has not ended: wait, cancel those that have not started, cancel all, or fail with exit code 5 (default: queue)',
    },
  },
  fairnessKey: {
    type: KEY,
    copy: 'always',
    isShown: true,
    parameter: { help: 'Within a priority, fairness keys take turns.' },
    flag: { name: '--fairness-key', help: 'within a priority, fairness keys take turns' },
  },
  fairnessWeight: {
    type: { kind: 'integer', min: 1, max: 1000 },
    requires: 'fairnessKey',
    copy: 'always',
    isShown: true,
    parameter: { help: 'Deliveries per turn of the `fairnessKey`. Default: 1.' },
    flag: { name: '--fairness-weight', help: 'with --fairness-key: deliveries per turn (default: 1)' },
  },
  affinityKey: {
    type: KEY,
    copy: 'always',
    isShown: true,
    parameter: { help: 'Prefers the worker that had this key last, without ordering the tasks.' },
    flag: {
      name: '--affinity-key',
      help: 'prefer the worker that had this key last, without ordering the tasks',
    },
  },
  cost: {
    type: { kind: 'integer', min: 0, max: MAX_COST },
    copy: 'always',
    isShown: true,
    parameter: {
      help: 'Estimated cost of an attempt, such as tokens, for throttles that count cost. Default: 0.',
    },
    flag: {
      name: '--cost',
      help: 'estimated cost of an attempt, such as tokens, for throttles that count cost',
    },
  },
  parent: {
    type: { kind: 'structure' },
    copy: 'never',
  },
  budget: {
    type: { kind: 'integer', min: 0, max: Number.MAX_SAFE_INTEGER },
    copy: 'always',
    isShown: true,
    parameter: {
      help: 'The most that the task and its sub-tasks may cost. Not for a sub-task, unless it is `detached`. Default: 0, which is no limit.',
    },
    flag: {
      name: '--budget',
      help: 'the most that the task and its sub-tasks may cost; not for a sub-task, unless it is --detached',
    },
  },
} as const satisfies Partial<Record<keyof Task, OptionRow>>;

/** The name of an option, which is that of its field. */
export type OptionName = keyof typeof TASK_OPTIONS;

/** The name of an option that documents show. */
export type ShownName = {
  [Name in OptionName]: (typeof TASK_OPTIONS)[Name] extends { isShown: true } ? Name : never;
}[OptionName];

/** A row of the table with its name. */
export interface TaskOption<Name extends OptionName = OptionName> extends OptionRow {
  readonly name: Name;
}

/** The values of a task's options. An option is set if its value is truthy. */
export type OptionValues = Readonly<Partial<Record<OptionName, unknown>>>;

/** The rows of {@link TASK_OPTIONS}. */
export const OPTION_LIST: readonly TaskOption[] = Object.entries(TASK_OPTIONS).map(([name, row]) => ({
  name: name as OptionName,
  ...row,
}));

/** The options that documents show. */
export const SHOWN_OPTIONS = OPTION_LIST.filter(
  (option): option is TaskOption<ShownName> => option.isShown === true,
);

const PREREQUISITES = OPTION_LIST.flatMap((option) =>
  OPTION_LIST.filter(({ name }) => name === option.requires).map((required) => ({ option, required })),
);

/** The first option of a task that lacks the option that it requires, such as a weight without a fairness key. */
export function unmetPrerequisite(
  task: OptionValues,
): { option: TaskOption; required: TaskOption } | undefined {
  for (const pair of PREREQUISITES) if (task[pair.option.name] && !task[pair.required.name]) return pair;
  return undefined;
}

/** The name of an option in words, such as `serial key`. */
export function labelOf({ name }: TaskOption): string {
  return name.replace(/[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`);
}
