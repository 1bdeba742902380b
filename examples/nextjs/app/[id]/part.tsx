import type { ChatAddToolApproveResponseFunction, UIMessage } from 'ai';
import { getToolName, isToolUIPart } from 'ai';

interface Props {
  part: UIMessage['parts'][number];
  onDecide: ChatAddToolApproveResponseFunction;
}

export function Part({ part, onDecide }: Props) {
  if (part.type === 'text') return <p>{part.text}</p>;
  if (part.type === 'reasoning') return <blockquote>{part.text}</blockquote>;
  if (part.type === 'file') return <p>Attached: {part.filename}</p>;
  if (part.type === 'source-url') return <a href={part.url}>{part.title}</a>;
  if (!isToolUIPart(part)) return null;
  return (
    <p>
      <code>
        {getToolName(part)}({JSON.stringify(part.input)}): {JSON.stringify(part.output) ?? part.state}
      </code>
      {part.state === 'approval-requested' && (
        <>
          <button onClick={() => onDecide({ id: part.approval.id, approved: true })}>Approve</button>
          <button onClick={() => onDecide({ id: part.approval.id, approved: false })}>Deny</button>
        </>
      )}
    </p>
  );
}
