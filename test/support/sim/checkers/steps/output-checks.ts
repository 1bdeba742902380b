import type { StreamEvent } from '../../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { StepState } from '../../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { contentText } from '../../../clients/event-text.ts';
import type { Action } from '../../traffic/steps/script.ts';
import { chunkText, ungrouped } from '../../traffic/steps/script.ts';
import type { StepTask } from '../../traffic/steps/step-task.ts';

/** Checks that a reader of release 0.2.0 has the output of an undisturbed run, or its beginning. */
export function checkKeptOutput(task: StepTask, isComplete: boolean): void {
  const kept = keptOutput(task.events);
  const whole = undisturbedOutput(task.plan.script, task.events, undefined);
  const expected = isComplete ? whole : whole.slice(0, kept.length);
  // The chunks of concurrent steps may interleave.
  if (task.replayVersion === 2) for (const chunks of [kept, expected]) chunks.sort();
  task.check(kept.join() === expected.join(), `readers keep [${kept.join()}], and not [${expected.join()}]`);
}

/** That release knows only these kinds of events. An attempt discards the output since the last question. */
export function keptOutput(events: readonly StreamEvent[], continuesAttempt = true): string[] {
  const kept: string[] = [];
  let final = 0;
  for (const { event } of events) {
    if (event.case === 'output') kept.push(contentText(event.value));
    else if (event.case === 'question') final = kept.length;
    else if (event.case === 'attempt') kept.length = final;
  }
  return continuesAttempt ? kept : kept.slice(0, final);
}

/** The output of one run in which each step emits what its recorded execution has emitted. */
function undisturbedOutput(
  actions: readonly Action[],
  events: readonly StreamEvent[],
  runOfStep: string | undefined,
): string[] {
  return ungrouped(actions).flatMap((action) => {
    if (action.kind === 'emit') return [chunkText(action, runOfStep)];
    return action.kind === 'step' ? undisturbedOutput(action.body, events, runOf(action.name, events)) : [];
  });
}

/** The run whose execution of the step counts. Simulated workers put their name into `Step.key`. */
export function runOf(name: string, events: readonly StreamEvent[]): string {
  const steps = events.flatMap(({ event }) => (event.case === 'step' ? [event.value] : []));
  return steps.findLast((step) => step.name === name && step.state !== StepState.DISCARDED)?.key ?? 'no run';
}
