import type { ReactNode } from 'react';
import type { Content } from '../../api/types.ts';
import type { Tone } from '../../components/badge.tsx';
import { Badge } from '../../components/badge.tsx';
import { ContentView, previewOf } from '../../components/content.tsx';
import { UserText } from '../../components/user-text.tsx';
import type { Aside } from './parts.ts';
import type { ToolCall } from './tool-calls.ts';

const STATES: Readonly<Record<ToolCall['state'], readonly [string, Tone]>> = {
  streaming: ['pending', 'info'],
  pending: ['pending', 'info'],
  inBrowser: ['left to the client', 'neutral'],
  succeeded: ['succeeded', 'success'],
  failed: ['failed', 'danger'],
  denied: ['denied', 'warning'],
};

interface ToolCallProps {
  readonly call: ToolCall;
  /** Whether the task has ended, so that no result can follow. */
  readonly hasEnded: boolean;
}

/** A tool call with its state, its input, and its result or error. */
export function ToolCallView({ call, hasEnded }: ToolCallProps): ReactNode {
  const { name, state, input, reason, outcome } = call;
  const isOpen = state === 'streaming' || state === 'pending';
  const [status, tone] = isOpen && hasEnded ? (['unfinished', 'neutral'] as const) : STATES[state];
  const fields: [string, Content | undefined][] = [
    [state === 'streaming' ? 'Input so far' : 'Input', input],
    ['Reason for approval', reason === undefined ? undefined : { text: reason }],
    [state === 'failed' ? 'Error' : isOpen ? 'Preliminary result' : 'Result', outcome],
  ];
  return (
    <div className="entry" data-kind="tool">
      <div className="tool-name">
        <small>Tool</small>
        <code>
          <UserText text={name} />
        </code>
        <Badge tone={tone}>{status}</Badge>
      </div>
      <dl>
        {fields.map(
          ([label, content]) =>
            content && (
              <div key={label}>
                <dt>{label}</dt>
                <dd>
                  <ContentView content={content} />
                </dd>
              </div>
            ),
        )}
      </dl>
    </div>
  );
}

/** Reasoning, data, a source or a file, collapsed. A URL is only text. */
export function AsideView({ label, preview, content }: Aside): ReactNode {
  return (
    <details className="entry" data-kind="aside">
      <summary>
        <small>{label}</small> <UserText text={previewOf(preview)} />
      </summary>
      <ContentView content={content} />
    </details>
  );
}
