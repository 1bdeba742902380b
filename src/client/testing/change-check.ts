/** `Harness.checkChange`. */
import { AssertionError, fail } from 'node:assert';
import type { Call, Runs } from './change-rules.ts';
import { areSwapped, extraCalls, lostCalls } from './change-rules.ts';
import { describeDifferences, differences } from './comparison.ts';
import { Timeline } from './timeline.ts';
import type { Trial } from './trial.ts';
import { textOf } from './trial.ts';

/** A problem of a task that has begun with the old code, and has continued with the new code. */
export interface Finding {
  /** Where the code was switched, such as `after step 1 ('charge')`. */
  readonly point: string;
  /** `held`, `failed`, `repeated`, `dropped`, `swapped`, `differs`, or the kind of a replay warning, such as `changed`. */
  readonly kind: string;
  readonly message: string;
}

type Problem = Omit<Finding, 'point'>;

/** The undisturbed runs, and functions that run further tasks. */
interface Change {
  readonly old: Trial;
  readonly new: Trial;
  runNew(): Promise<Trial>;
  runSwitched(timeline: Timeline): Promise<Trial>;
}

/** Runs a new task for each point of the old run, with a switch at that point. */
export async function findingsOf(change: Change): Promise<Finding[]> {
  const { points, warnings } = change.old.timeline;
  if (points.length === 0)
    fail('the old code has no step, wait or request at which the code could be switched');
  const findings: Finding[] = [];
  for (const point of points) {
    const timeline = new Timeline(point);
    const problems = await problemsOf(change, timeline);
    for (const [message, kind] of timeline.warnings)
      if (!warnings.has(message)) problems.push({ kind, message });
    findings.push(...problems.map((each) => ({ point: timeline.where(point) ?? point.where, ...each })));
  }
  return findings;
}

/** Names each problem once, with its first point. */
export function describeFindings(findings: readonly Finding[]): string {
  const lines = [...Map.groupBy(findings, ({ message }) => message).values()].map(([first]) => {
    const { point, kind, message } = first!;
    return `\n  ${kind}, with a switch ${point}: ${message}`;
  });
  return `the change is not safe for tasks that have begun:${lines.join('')}\nKeep the old calls for old tasks with context.version.`;
}

async function problemsOf(change: Change, timeline: Timeline): Promise<Problem[]> {
  let switched: Trial;
  try {
    switched = await change.runSwitched(timeline);
  } catch (error) {
    if (!(error instanceof AssertionError)) throw error;
    return [{ kind: timeline.isHeld ? 'held' : 'failed', message: error.message }];
  }
  const each = <T>(read: (trial: Trial) => T): Runs<T> => ({
    old: read(change.old),
    new: read(change.new),
    switched: read(switched),
  });
  const calls = each((trial): Call[] => [...trial.timeline.calls.values()]);
  if (!timeline.hasCrashed) {
    // Concurrent waits may need fewer suspensions than in the first run.
    if (extraCalls(calls.old, calls.switched).length === 0) return [];
    fail('two runs of the old code differ. If your fakes have state, pass a function as reset.');
  }

  const problems: Problem[] = lostCalls(calls);
  const { outcome, error } = switched.run.result;
  if (!['succeeded', change.old.run.result.outcome, change.new.run.result.outcome].includes(outcome))
    problems.push({ kind: 'failed', message: `${outcome}: ${error}` });
  if (problems.length > 0) return problems;

  for (const name of new Set(switched.run.steps.map((step) => step.name)))
    if (areSwapped(each((trial) => resultsWithoutKey(trial, name))))
      problems.push({ kind: 'swapped', message: `the steps '${name}' get each other's results` });
  return problems.length > 0 ? problems : unexplainedDifferences(change, switched);
}

function resultsWithoutKey({ run }: Trial, name: string): string[] {
  return run.steps
    .filter((step) => step.name === name && step.key === '')
    .map(({ result }) => textOf(result?.payload));
}

/** What the old and the new code agree on must also hold after a switch. */
async function unexplainedDifferences(change: Change, switched: Trial): Promise<Problem[]> {
  let found = differences(change.new.facts, switched.facts, new Set());
  const explainBy = ({ facts }: Trial): void => {
    const labels = differences(change.new.facts, facts, new Set()).map(({ label }) => label);
    found = found.filter(({ label }) => !labels.includes(label));
  };
  explainBy(change.old);
  // A step may return the time, which was equal in the first two runs.
  if (found.length > 0) explainBy(await change.runNew());
  return found.map((each) => ({ kind: 'differs', message: describeDifferences([each]).trim() }));
}
