import type { DynamicToolUIPart, ToolUIPart } from 'ai';
import { getToolName, isToolUIPart } from 'ai';
import type { ChatMessage } from './storage.ts';

interface Deciding {
  /** A later message has cancelled the turn, and with it an open approval. */
  readonly isLast: boolean;
  readonly onDecide: (id: string, approved: boolean) => void;
}

export function Message({ message, ...deciding }: Deciding & { message: ChatMessage }) {
  return (
    <li className={message.role}>
      <span className="speaker">{message.role === 'user' ? 'You:' : 'Assistant:'}</span>
      {message.parts.map((part, index) => {
        if (isToolUIPart(part)) return <Approval key={part.toolCallId} part={part} {...deciding} />;
        if (part.type !== 'text') return null;
        return (
          <p key={index} className="text">
            {part.text}
          </p>
        );
      })}
    </li>
  );
}

function Approval({ part, isLast, onDecide }: Deciding & { part: ToolUIPart | DynamicToolUIPart }) {
  const tool = getToolName(part);
  return (
    <div className="approval" role="group" aria-label={`Approval of ${tool}`}>
      <strong>{tool}</strong>
      <pre>{JSON.stringify(part.input, null, 2)}</pre>
      {part.state === 'approval-requested' && isLast ? (
        <div className="choices">
          <button className="primary" onClick={() => onDecide(part.approval.id, true)}>
            Approve
          </button>
          <button onClick={() => onDecide(part.approval.id, false)}>Deny</button>
        </div>
      ) : (
        <p className="outcome">
          {part.approval?.approved ? 'Approved.' : 'Not approved.'} {part.errorText}
        </p>
      )}
    </div>
  );
}
