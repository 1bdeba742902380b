import { useQuery } from '@tanstack/react-query';
import type { ReactNode } from 'react';
import { useId } from 'react';
import type { Content, OpenQuestion, Task, TaskRef } from '../../api/types.ts';
import type { Failure } from '../../components/action.tsx';
import { failureText } from '../../components/action.tsx';
import { previewOf } from '../../components/content.tsx';
import { UserText } from '../../components/user-text.tsx';
import { taskHref } from '../../route.ts';
import { readDecision } from './decision.ts';
import { Sender } from './people.tsx';

/** The labels of the buttons for the answers `true` and `false`. */
export const BOOLEAN_LABELS: Readonly<Record<string, string>> = { true: 'Yes', false: 'No' };

/** A question, with the task through which it is answered. */
export interface Asked {
  /** The task that has asked, or its root. */
  readonly task: Task;
  /** The broker refuses the answer if this question has closed meanwhile. */
  readonly question: OpenQuestion & { readonly subtask?: TaskRef };
  /** The user may see the task only in the list of questions. */
  readonly isListedOnly: boolean;
}

interface FailedAnswerProps extends Asked {
  /** `undefined` if the input of the form was not valid. */
  readonly answer: string | undefined;
  readonly failure: Failure;
}

/** Reports an answer that was refused or not confirmed, after its question has left the screen. */
export function FailedAnswer({ answer, failure, ...asked }: FailedAnswerProps): ReactNode {
  const { task, question, isListedOnly } = asked;
  const name = <UserText text={task.id} />;
  return (
    <>
      <strong>
        Your answer {answer !== undefined && <Quoted answer={{ text: answer }} />} was not{' '}
        {failure.mayHaveActed ? 'confirmed' : 'accepted'}.
      </strong>
      <p>
        The task {isListedOnly ? name : <a href={taskHref(task)}>{name}</a>} asked:{' '}
        <UserText text={previewOf(question)} />
      </p>
      <p className="muted">{failureText(failure)}</p>
      {isListedOnly ? <p>You may not read what the task has recorded.</p> : <RecordedDecision {...asked} />}
    </>
  );
}

function RecordedDecision({ task, question }: Asked): ReactNode {
  const { data: decision, isPending } = useQuery({
    queryKey: ['decision', useId()],
    queryFn: () => readDecision(question.subtask ?? task, question),
    enabled: ({ state }) => !state.data,
  });
  if (isPending) return <p>Reading what the task has recorded…</p>;
  if (!decision) return <p>The console could not read a decision. Check the task.</p>;
  if (decision.kind === 'timeout') return <p>The question has timed out without an answer.</p>;
  if (decision.kind === 'end') return <p>The task has ended as {decision.state}, without an answer.</p>;
  if (decision.kind !== 'answer') return <p>The task has withdrawn the question.</p>;
  return (
    <>
      <strong>
        The recorded answer is <Quoted answer={decision.answer} />.
      </strong>
      <Sender {...decision.answer} />
    </>
  );
}

function Quoted({ answer }: { readonly answer: Content }): ReactNode {
  const text = previewOf(answer);
  return (
    <>
      “<UserText text={Object.hasOwn(BOOLEAN_LABELS, text) ? BOOLEAN_LABELS[text]! : text} />”
    </>
  );
}
