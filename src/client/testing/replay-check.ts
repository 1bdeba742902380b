/** The option `checkReplay`. */
import { AssertionError, fail } from 'node:assert';
import { messageOf } from '../../std/errors.ts';
import { describeDifferences, differences } from './comparison.ts';
import type { Trial } from './trial.ts';

/** Runs a new task for each step of `first`, with a crash after that step. @throws AssertionError that says where. */
export async function checkReplay(
  first: Trial,
  rerun: (crashAfter?: number) => Promise<Trial>,
): Promise<void> {
  checkWarnings(first, 'without a crash');
  const varying = new Set<string>();
  for (const point of first.timeline.pointsOf('step')) {
    const { number } = point;
    const where = ({ timeline }: Trial): string =>
      `with a crash ${timeline.where(point) ?? `after step ${number} (not reached)`}`;
    const crashed = await located(rerun(number), where(first));
    checkWarnings(crashed, where(crashed));
    if (differences(first.facts, crashed.facts, varying).length === 0) continue;

    // Only another undisturbed run tells the effects of the crash from a step that returns, for example, the time.
    const control = await located(rerun(), 'in a second run without a crash');
    for (const { label } of differences(first.facts, control.facts, varying)) varying.add(label);
    const unstable = differences(first.facts, control.facts, varying);
    if (unstable.length > 0)
      fail(
        `two runs without a crash differ:${describeDifferences(unstable)}\n` +
          'Read the time, random values and other state only in steps. If your fakes have state, pass a function that resets them as checkReplay.',
      );
    const found = differences(first.facts, crashed.facts, varying);
    if (found.length > 0)
      fail(`${where(crashed)}, the task differs from the undisturbed one:${describeDifferences(found)}`);
  }
}

function checkWarnings({ timeline }: Trial, where: string): void {
  // Under `onChange: 'continue'`, a handler may make new calls before it reaches its last wait.
  const warnings = [...timeline.warnings].flatMap(([text, kind]) => (kind === 'diverged' ? [] : text));
  if (warnings.length > 0) fail(`${where}, there is a replay warning:\n  ${warnings.join('\n  ')}`);
}

/** Says in an error which run has failed. */
export function located(trial: Promise<Trial>, where: string): Promise<Trial> {
  return trial.catch((cause: unknown) => {
    throw Object.assign(new AssertionError({ message: `${where}: ${messageOf(cause)}` }), { cause });
  });
}
