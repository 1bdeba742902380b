import type { ReactNode } from 'react';
import { useState } from 'react';
import type { OpenQuestion, Task } from '../../api/types.ts';
import { ContentView, isLong } from '../../components/content.tsx';
import { AnswerForm } from './answer-form.tsx';
import { Answerers } from './people.tsx';
import { keyOf } from './tree.ts';

interface QuestionViewProps {
  /** The task that has asked, or its root. */
  readonly task: Task;
  readonly question: OpenQuestion;
  readonly label?: ReactNode;
  /** The user may see the task only in the list of questions. */
  readonly isListedOnly?: boolean;
}

/** Identifies a question, also if the id of its task is used again. */
export function questionKey(task: Task, question = task.question): string {
  return `${keyOf(task)} ${task.acceptedAt} ${question?.openedNumber ?? question?.number}`;
}

/** An open question above its form. Both come from one response, so they always match. Needs {@link questionKey} as its key. */
export function QuestionView({ task, question, label, isListedOnly = false }: QuestionViewProps): ReactNode {
  const [showsAll, setShowsAll] = useState(false);
  const isReadable =
    question.text !== undefined || question.json !== undefined || question.data !== undefined;
  return (
    <>
      <div className="entry" data-kind={question === task.question ? 'question' : 'subtask-question'}>
        {label && <small>{label}</small>}
        {isReadable ? (
          <ContentView content={question} onShowAll={() => setShowsAll(true)} />
        ) : (
          <p className="muted">You may not read this question.</p>
        )}
        <Answerers patterns={question.answerers} />
      </div>
      {task.actions?.includes('answer') &&
        (showsAll || !isLong(question) ? (
          <AnswerForm
            task={task}
            question={question}
            isListedOnly={isListedOnly}
            draft={questionKey(task, question)}
          />
        ) : (
          <p className="muted">To answer, show the whole question.</p>
        ))}
    </>
  );
}
