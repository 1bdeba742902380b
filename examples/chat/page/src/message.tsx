import type { DynamicToolUIPart, ToolUIPart } from 'ai';
import { getToolName, isToolUIPart } from 'ai';
import { useState } from 'react';
import type { ChatMessage } from './storage.ts';
import { directionOf, UserText } from './user-text.tsx';

interface Deciding {
  /** A later message has cancelled the turn, and with it an open approval. */
  readonly isLast: boolean;
  readonly onDecide: (decision: { id: string; approved: boolean; reason?: string }) => void;
}

export function Message({ message, ...deciding }: Deciding & { message: ChatMessage }) {
  return (
    <li className={message.role}>
      <span className="speaker">{message.role === 'user' ? 'You:' : 'Assistant:'}</span>
      {message.parts.map((part, index) => {
        if (isToolUIPart(part)) return <Approval key={part.toolCallId} part={part} {...deciding} />;
        if (part.type !== 'text') return null;
        return (
          <p key={index} className="text" dir={directionOf(part.text)}>
            <UserText text={part.text} />
          </p>
        );
      })}
    </li>
  );
}

function Approval({ part, isLast, onDecide }: Deciding & { part: ToolUIPart | DynamicToolUIPart }) {
  const tool = getToolName(part);
  const [reason, setReason] = useState('');
  return (
    <div className="approval" role="group" aria-label={`Approval of ${tool}`}>
      <strong>
        <UserText text={tool} />
      </strong>
      <pre>
        <UserText text={JSON.stringify(part.input, null, 2)} direction="ltr" />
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
        <p className="outcome">
          {part.approval?.approved ? 'Approved.' : 'Not approved.'} <UserText text={part.approval?.reason} />{' '}
          {part.errorText}
        </p>
      )}
    </div>
  );
}
