import type { UseQueryResult } from '@tanstack/react-query';
import type { ReactNode } from 'react';
import { usePolled } from '../../api/polling.ts';
import type { Content, ResponseOf, Step, Task } from '../../api/types.ts';
import { ContentView, previewOf } from '../../components/content.tsx';
import { Loaded } from '../../components/loaded.tsx';
import { UserText } from '../../components/user-text.tsx';
import { plural } from '../../format.ts';
import { isCallName, readStep, withoutNotes } from './adapters/read-step.ts';
import type { Block, Reading } from './adapters/reading.ts';
import { AsideView } from './part-views.tsx';
import { Answerers, Sender } from './people.tsx';
import type { TaskStep } from './steps.ts';

const ROUTE = '/v1/mailboxes/{mailbox}/tasks/{id}/steps/{number}';
/** A larger result is loaded only when its step is opened. */
const PREVIEW_BYTES = 65_536;
const LABELS = {
  text: 'Text',
  call: 'Tool call',
  output: 'Output',
  error: 'Error for the model',
  other: 'Other part',
};

interface StepProps {
  readonly task: Task;
  readonly step: TaskStep;
}

function useStep(
  { task: { mailbox, id }, step: { number } }: StepProps,
  enabled = true,
): UseQueryResult<ResponseOf<'get', typeof ROUTE>> {
  return usePolled(ROUTE, { path: { mailbox, id, number } }, { frozen: true, enabled });
}

/** One line with a step's error, a model's response or a tool's output. */
export function StepPreview({ task, step }: StepProps): ReactNode {
  const { name = '', error, resultBytes = Infinity } = step;
  const isLoaded = task.payload !== undefined && isCallName(name) && resultBytes <= PREVIEW_BYTES;
  const result = useStep({ task, step }, isLoaded).data?.result;
  const blocks = (result && readStep(name, result)?.blocks) ?? [];
  const text = error
    ? previewOf({ text: `${error.type || 'Error'}: ${error.message}` })
    : blocks.flatMap(phraseOf).join(' ');
  const isError = error !== undefined || blocks.some(({ kind }) => kind === 'error');
  return (
    text && (
      <p className="step-preview" data-tone={isError ? 'danger' : 'neutral'}>
        <UserText text={text} />
      </p>
    )
  );
}

function phraseOf({ kind, tool, content }: Block): string[] {
  if (kind === 'reasoning') return [];
  const text = previewOf(content);
  return [kind === 'call' ? `→ ${tool}(${text})` : kind === 'error' ? `${LABELS.error}: ${text}` : text];
}

/** The result of a step, or the answer that has ended a wait. */
export function StepResult({ task, step }: StepProps): ReactNode {
  return (
    <Loaded query={useStep({ task, step })}>
      {({ result, answerers, answeredBy, onBehalfOf, answeredAt }) => {
        if (!result) return <p className="muted">The broker no longer stores this result.</p>;
        const reading = step.kind === 'step' && readStep(step.name ?? '', result);
        return reading ? (
          <>
            <ReadingView {...reading} />
            {result.json !== undefined && <StoredJson content={result} />}
          </>
        ) : (
          <div className="entry" data-kind="result">
            <small>{step.kind === 'step' ? 'Result' : 'Answer'}</small>
            <ContentView content={result} />
            <Answerers patterns={answerers} />
            <Sender answeredBy={answeredBy} onBehalfOf={onBehalfOf} at={answeredAt} />
          </div>
        );
      }}
    </Loaded>
  );
}

/** The error of a failed try. */
export function StepError({ type, message, fields }: NonNullable<Step['error']>): ReactNode {
  const own = withoutNotes(fields);
  return (
    <>
      <div className="entry" data-kind="error" data-tone="danger">
        <small>
          <UserText text={type || 'Error'} />
        </small>
        <ContentView content={{ text: message }} />
        {Object.keys(own ?? {}).length > 0 && <ContentView content={{ json: own }} />}
      </div>
      {own !== fields && <StoredJson content={{ json: fields }} />}
    </>
  );
}

function ReadingView({ blocks, model, inputTokens, outputTokens, finishReason }: Reading): ReactNode {
  const facts = [
    typeof model === 'string' && model,
    typeof inputTokens === 'number' && plural(inputTokens, 'input token'),
    typeof outputTokens === 'number' && plural(outputTokens, 'output token'),
    typeof finishReason === 'string' && `finish reason: ${finishReason}`,
  ].filter(Boolean);
  return (
    <>
      {blocks.length === 0 && <p className="muted">The response has no text and no tool call.</p>}
      {blocks.map((each, index) => (
        <BlockView key={index} {...each} />
      ))}
      {facts.length > 0 && (
        <small>
          <UserText text={facts.join(' · ')} />
        </small>
      )}
    </>
  );
}

function BlockView({ kind, tool, content }: Block): ReactNode {
  if (kind === 'reasoning')
    return <AsideView kind="aside" label="Reasoning" preview={content} content={content} />;
  const isError = kind === 'error';
  return (
    <div className="entry" data-kind={isError ? 'error' : 'tool'} data-tone={isError ? 'danger' : undefined}>
      <div className="tool-name">
        <small>{LABELS[kind]}</small>
        {tool && (
          <code>
            <UserText text={tool} />
          </code>
        )}
      </div>
      <ContentView content={content} />
    </div>
  );
}

function StoredJson({ content }: { readonly content: Content }): ReactNode {
  return (
    <details>
      <summary>
        <small>Stored JSON</small>
      </summary>
      <ContentView content={content} />
    </details>
  );
}
