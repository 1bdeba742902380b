import type { ReactNode } from 'react';
import { useMemo } from 'react';
import { statusOf } from '../../api/request.ts';
import type { Task } from '../../api/types.ts';
import { ContentView } from '../../components/content.tsx';
import { Notice } from '../../components/notice.tsx';
import { taskHref } from '../../route.ts';
import { questionKey, QuestionView } from './open-question.tsx';
import { AsideView, ToolCallView } from './part-views.tsx';
import type { Part } from './parts.ts';
import { partsOf } from './parts.ts';
import { Sender } from './people.tsx';
import type { LiveTranscript } from './use-transcript.ts';
import { UserText } from '../../components/user-text.tsx';
import { visibleText } from '../../components/visible-text.ts';
import './output.css';

/** An agent that emits many chunks other than text would otherwise slow the page down. */
const MAX_ENTRIES = 200;

const LABELS = {
  output: undefined,
  question: 'Question',
  input: 'Answer',
  timeout: 'No answer',
  withdrawn: 'No answer',
};
const NOTES: Readonly<Record<string, string>> = {
  timeout: 'The question has timed out.',
  withdrawn: 'The task has withdrawn the question.',
};

interface OutputProps {
  readonly task: Task;
  readonly transcript: LiveTranscript;
}

/** The output, questions and answers of a task so far, and then its result or error. */
export function Output({ task, transcript }: OutputProps): ReactNode {
  const { entries, earlyInputs, end, isInterrupted, refusal } = transcript;
  const { error, question, subtaskQuestions = [] } = task;
  const parts = useMemo(
    () => partsOf(entries).flatMap((part, key) => (part ? [{ part, key }] : [])),
    [entries],
  );
  if (task.erased) return null;
  const last = parts.at(-1)?.part;
  // Many handlers stream their answer and also return it.
  const repeatsOutput =
    last?.kind === 'output' && task.result?.text !== undefined && task.result.text === last.content.text;
  // The task document has the output in place of an empty result. The event `end` does not.
  const isOnlyOutput = end !== undefined && !end.incomplete && end.result === undefined;
  const result = isOnlyOutput || repeatsOutput ? undefined : task.result;
  // The events may be ahead of the task's document or behind it, so the open question comes from the document alone.
  const openEntry = entries.findLast(
    ({ kind, openedNumber, content }) =>
      question &&
      kind === 'question' &&
      (openedNumber === undefined ? content.at === question.at : openedNumber === question.openedNumber),
  );
  const shown = parts.slice(-MAX_ENTRIES).filter(({ part }) => part !== openEntry);
  const isEmpty = parts.length + subtaskQuestions.length === 0 && !question && !result && error === undefined;
  return (
    <div className="output" data-streaming={task.state === 'running'}>
      {parts.length > MAX_ENTRIES && <small>Only the last {MAX_ENTRIES} parts are shown.</small>}
      {shown.map(({ part, key }) => (
        <PartView key={key} part={part} hasEnded={end !== undefined} />
      ))}
      {question && (
        <QuestionView key={questionKey(task)} task={task} question={question} label={LABELS.question} />
      )}
      {subtaskQuestions.map((open) => (
        <QuestionView
          key={questionKey(task, open)}
          task={task}
          question={open}
          label={
            <>
              Question of a sub-task in{' '}
              <a href={taskHref(open.subtask)}>
                <UserText text={open.subtask.mailbox} />
              </a>
            </>
          }
        />
      ))}
      {earlyInputs.map(({ number, data, isDropped }) => (
        <div key={number} className="entry" data-kind="input">
          <small>
            Input <UserText text={data.name} />, which the task has {isDropped ? 'dropped' : 'not taken'}
          </small>
          <ContentView content={data} />
          <Sender {...data} />
        </div>
      ))}
      {result && (
        <div className="entry" data-kind="result">
          <small>Result</small>
          <ContentView content={result} />
        </div>
      )}
      {error !== undefined && (
        <div className="entry" data-kind="error" data-tone="danger">
          <small>Error</small>
          <ContentView content={{ text: error }} />
        </div>
      )}
      {isEmpty && !refusal && <p className="muted">{task.finishedAt ? 'No output.' : 'No output yet.'}</p>}
      {isInterrupted && <Notice tone="warning">The output is interrupted. Reconnecting…</Notice>}
      {end?.incomplete && !task.result && <small>The broker has not stored all output of this task.</small>}
      {refusal && (isEmpty || statusOf(refusal) !== 404) && (
        <p className="muted">The output is not available: {visibleText(refusal.message)}</p>
      )}
    </div>
  );
}

function PartView({ part, hasEnded }: { readonly part: Part; readonly hasEnded: boolean }): ReactNode {
  if (part.kind === 'tool') return <ToolCallView call={part.call} hasEnded={hasEnded} />;
  if (part.kind === 'aside') return <AsideView {...part} />;
  const { kind, content } = part;
  return (
    <div className="entry" data-kind={kind}>
      {LABELS[kind] && <small>{LABELS[kind]}</small>}
      {NOTES[kind] ? <p>{NOTES[kind]}</p> : <ContentView content={content} />}
      <Sender {...content} />
    </div>
  );
}
