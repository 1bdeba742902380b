/** The option `checkReplay`. */
import { AssertionError, fail } from 'node:assert';
import { messageOf } from '../../std/errors.ts';
import type { Difference } from './comparison.ts';
import { describeDifferences, differences } from './comparison.ts';
import { Timeline } from './timeline.ts';
import type { Trial } from './trial.ts';

/** Runs a new task for each step and sub-task of `first`, with a crash after it. @throws AssertionError that says where. */
export async function checkReplay(
  first: Trial,
  rerun: (timeline: Timeline) => Promise<Trial>,
  readsState: boolean,
): Promise<void> {
  checkWarnings(first, 'without a crash');
  const { points } = first.timeline;
  if (points.length === 0)
    fail(
      'the task has no step, wait or request, so checkReplay has nothing to check; run it without that option',
    );
  // A suspension already makes the handler run again.
  const timelines = points.filter(({ kind }) => kind !== 'wait').map((point) => new Timeline(point));
  // A wait inside a transaction rolls it back in every run that is suspended, also in the undisturbed one.
  if (readsState && first.timeline.pointsOf('wait').length > 0)
    timelines.push(new Timeline(undefined, first.timeline.loneWaits));
  const varying = new Set<string>();
  for (const planned of timelines) {
    const { crashAt } = planned;
    const where = ({ timeline }: Trial): string =>
      crashAt
        ? `with a crash ${timeline.where(crashAt) ?? `after ${crashAt.kind} ${crashAt.number} (not reached)`}`
        : 'without a suspension';
    const crashed = await located(rerun(planned), where(first));
    checkWarnings(crashed, where(crashed));
    if (differences(first.facts, crashed.facts, varying).length === 0) continue;

    // Only another undisturbed run tells the effects of the crash from a step that returns, for example, the time.
    const control = await located(rerun(new Timeline()), 'in a second run without a crash');
    for (const { label } of differences(first.facts, control.facts, varying)) varying.add(label);
    const unstable = differences(first.facts, control.facts, varying);
    if (unstable.length > 0)
      fail(
        `two runs without a crash differ:${describeDifferences(unstable)}\n` +
          'Read the time, random values and other state only in steps. If your fakes have state, pass a function that resets them as checkReplay.' +
          (hasState(unstable) ? ' Leave generated ids and times out of readState.' : ''),
      );
    const found = differences(first.facts, crashed.facts, varying);
    if (found.length > 0)
      fail(
        `${where(crashed)}, the task differs from the undisturbed one:${describeDifferences(found)}` +
          (hasState(found) ? '\nMake each write inside a step, and commit it there.' : ''),
      );
  }
}

function hasState(found: readonly Difference[]): boolean {
  return found.some(({ label }) => label === 'state');
}

function checkWarnings({ timeline }: Trial, where: string): void {
  // The other kinds fail the task, or name a change that `onChange` has accepted.
  const warnings = [...timeline.warnings].flatMap(([text, kind]) => (kind === 'late' ? text : []));
  if (warnings.length > 0) fail(`${where}, there is a replay warning:\n  ${warnings.join('\n  ')}`);
}

/** Says in an error which run has failed. */
export function located(trial: Promise<Trial>, where: string): Promise<Trial> {
  return trial.catch((cause: unknown) => {
    throw Object.assign(new AssertionError({ message: `${where}: ${messageOf(cause)}` }), { cause });
  });
}
