import type { DynamicToolUIPart, ToolUIPart } from 'ai';
import { getToolName } from 'ai';
import { useState } from 'react';
import { UserText } from './user-text.tsx';

export interface Deciding {
  /** A later message has cancelled the turn, and with it an open approval. */
  readonly isLast: boolean;
  readonly onDecide: (decision: { id: string; approved: boolean; reason?: string }) => void;
}

/** A call with its input, its approval and its result. */
export function ToolCall({ part, isLast, onDecide }: Deciding & { part: ToolUIPart | DynamicToolUIPart }) {
  const tool = getToolName(part);
  const [reason, setReason] = useState('');
  const { approval, input, output, errorText } = part;
  const result = errorText ?? (typeof output === 'string' ? output : JSON.stringify(output ?? undefined));
  return (
    <div className="tool" role="group" aria-label={`Call of ${tool}`}>
      <strong>
        <UserText text={tool} />
      </strong>
      <pre>
        <UserText text={JSON.stringify(input, null, approval ? 2 : 0)} direction="ltr" />
      </pre>
      {part.state === 'approval-requested' && isLast ? (
        <div className="choices">
          <button className="primary" onClick={() => onDecide({ id: part.approval.id, approved: true })}>
            Approve
          </button>
          <button onClick={() => onDecide({ id: part.approval.id, approved: false, reason })}>Deny</button>
          <input
            aria-label="Reason for denying"
            placeholder="Reason for denying (optional)"
            value={reason}
            onChange={(event) => setReason(event.target.value)}
          />
        </div>
      ) : (
        approval && (
          <p className="outcome">
            {approval.approved ? 'Approved.' : 'Not approved.'} <UserText text={approval.reason} />
          </p>
        )
      )}
      {result && (
        <p className="result">
          {errorText === undefined ? 'Result: ' : 'Error: '}
          <UserText text={result} />
        </p>
      )}
    </div>
  );
}
