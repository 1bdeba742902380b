import type { Command } from 'commander';
import { InvalidArgumentError, Option } from 'commander';
import type { BusyPolicy, TaskKeys } from '../../client/index.ts';
import { BUSY_POLICIES, MAX_FAIRNESS_WEIGHT } from '../../client/publishing/task-keys.ts';
import { HubError } from '../../std/errors.ts';
import { integerParser, withChoices } from '../options.ts';
import type { Fields } from '../output/output.ts';

/** The flags that {@link addKeyOptions} adds. */
export interface KeyFlags {
  readonly key?: string;
  readonly ifBusy?: BusyPolicy;
  readonly fairnessKey?: string;
  readonly fairnessWeight?: number;
  readonly affinityKey?: string;
}

/** Adds the flags for the serial, fairness and affinity keys of a task. */
export function addKeyOptions(command: Command): void {
  const ifBusy = new Option(
    '--if-busy <action>',
    'with --key, if an earlier task with that key has not ended: wait, cancel those that have not started, cancel all, or fail with exit code 5 (default: queue)',
  );
  command
    .option(
      '--key <key>',
      'serial key: the tasks of the mailbox with this key run one at a time, in order',
      parseKey,
    )
    .addOption(withChoices(ifBusy, BUSY_POLICIES))
    .option('--fairness-key <key>', 'within a priority, fairness keys take turns', parseKey)
    .option(
      '--fairness-weight <number>',
      'with --fairness-key: deliveries per turn (default: 1)',
      integerParser(1, MAX_FAIRNESS_WEIGHT),
    )
    .option(
      '--affinity-key <key>',
      'prefer the worker that had this key last, without ordering the tasks',
      parseKey,
    );
}

/** The keys that the flags name. @throws HubError `invalid` if a flag lacks the key that it applies to. */
export function keysOf({ key, ifBusy, fairnessKey, fairnessWeight, affinityKey }: KeyFlags): TaskKeys {
  if (ifBusy !== undefined && key === undefined)
    throw new HubError('invalid', '--if-busy requires --key', { field: '--if-busy' });
  if (fairnessWeight !== undefined && fairnessKey === undefined)
    throw new HubError('invalid', '--fairness-weight requires --fairness-key', {
      field: '--fairness-weight',
    });
  return { serialKey: key, ifBusy, fairnessKey, fairnessWeight, affinityKey };
}

/** The keys of a task as JSON. */
export function keysView({ serialKey, ifBusy, fairnessKey, fairnessWeight, affinityKey }: TaskKeys): object {
  const keys = Object.entries({ serialKey, ifBusy, fairnessKey, fairnessWeight, affinityKey });
  return Object.fromEntries(keys.filter(([, value]) => value !== undefined));
}

/** The keys of a task as human-readable fields. */
export function keyFields(keys: TaskKeys): Fields {
  return {
    'serial key': keys.serialKey,
    'if busy': keys.ifBusy,
    'fairness key': keys.fairnessKey,
    'fairness weight': keys.fairnessWeight,
    'affinity key': keys.affinityKey,
  };
}

/** An empty key is usually an unset variable, and the task would silently lose its order. */
function parseKey(input: string): string {
  if (input === '') throw new InvalidArgumentError('A key must not be empty.');
  return input;
}
