/** Checks that a root shows the questions of its descendants, and that parents keep the results of their children. */
import { equals } from '@bufbuild/protobuf';
import { Outcome } from '../../../../../src/core/shard/state.ts';
import type { TreeLedger } from '../../../../../src/core/shard/tree-ledger.ts';
import type { StreamEvent, SubtaskQuestion } from '../../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import { QuestionSchema } from '../../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import type { StepTask } from '../../traffic/steps/step-task.ts';

/** Checks the next event of a task. `tasks` has the latest model of each id. */
export function checkSubtaskEvent(
  root: StepTask,
  { event }: StreamEvent,
  tasks: ReadonlyMap<string, StepTask>,
): void {
  if (event.case === 'subtaskQuestion') {
    const { taskId, questionNumber, question } = event.value;
    const what = `question ${questionNumber} of ${taskId}`;
    const asker = tasks.get(taskId);
    const asked = asker?.root === root ? asker.events[questionNumber - 1]?.event : undefined;
    const isAsked =
      asked?.case === 'question' && equals(QuestionSchema, { ...asked.value, repeated: false }, question!);
    root.check(isAsked, `shows ${what}, which no descendant has asked`);
    const isSame = ({ event: other }: StreamEvent): boolean =>
      other.case === 'subtaskQuestion' &&
      other.value.taskId === taskId &&
      other.value.questionNumber === questionNumber;
    root.check(!root.events.slice(root.eventsAtReplay).some(isSame), `shows ${what} twice`);
    const earlier = [...openSubtaskQuestions(root).values()].find((open) => open.taskId === taskId);
    root.check(!earlier, `shows ${what}, and has not closed question ${earlier?.questionNumber}`);
  } else if (event.case === 'subtaskQuestionClosed') {
    const { number } = event.value;
    const open = openSubtaskQuestions(root).get(number);
    if (!open) throw root.violation(`closes event ${number}, which is no open question`);
    const asker = tasks.get(open.taskId)!;
    // The end of an ancestor cancels the descendant a moment later.
    const isNeeded = asker.waitsAt(open.questionNumber) && !asker.isOrphan;
    root.check(!isNeeded, `closes event ${number}, and ${asker.id} still waits`);
  }
}

/** Call when the ledger of a root has changed. The question of a descendant is closed before the ledger has its end. */
export function checkClosedAtEnd(root: StepTask, { nodes }: TreeLedger): void {
  for (const [number, { taskId }] of root.hasEnded ? [] : openSubtaskQuestions(root)) {
    const { outcome } = nodes.findLast(({ id }) => id === taskId)!;
    root.check(outcome === 0, `has not closed event ${number} at the end of ${taskId}`);
  }
}

/** Call before the kept result of a task that has succeeded is deleted. */
export function checkResultIsUnneeded(task: StepTask, tasks: ReadonlyMap<string, StepTask>): void {
  const { parent, root, isOrphan, survivesReplay } = task;
  if (!parent) return;
  const mayRunAgain =
    survivesReplay && root.outcome === 0 && tasks.get(parent.id)!.outcome !== Outcome.succeeded;
  task.check(isOrphan && !mayRunAgain, 'its result is deleted while its parent may need it');
}

/** The questions that the root shows and has not closed, by their event numbers. */
export function openSubtaskQuestions({ events }: StepTask): Map<number, SubtaskQuestion> {
  const open = new Map<number, SubtaskQuestion>();
  for (const [index, { event }] of events.entries()) {
    if (event.case === 'subtaskQuestion') open.set(index + 1, event.value);
    else if (event.case === 'subtaskQuestionClosed') open.delete(event.value.number);
  }
  return open;
}
