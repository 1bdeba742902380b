import type { FileUIPart, UIMessage } from 'ai';
import { isToolUIPart } from 'ai';
import type { Deciding } from './tool-call.tsx';
import { ToolCall } from './tool-call.tsx';
import { directionOf, UserText } from './user-text.tsx';

export function Message({ message, ...deciding }: Deciding & { message: UIMessage }) {
  return (
    <li className={message.role}>
      <span className="speaker">{message.role === 'user' ? 'You:' : 'Assistant:'}</span>
      {message.parts.map((part, index) => {
        // A model may use the id of a call again, and each approval needs its own buttons.
        if (isToolUIPart(part))
          return <ToolCall key={`${index} ${part.toolCallId}`} part={part} {...deciding} />;
        if (part.type === 'file') return <Attachment key={index} file={part} />;
        if (part.type === 'text') return <Text key={index} className="text" text={part.text} />;
        if (part.type !== 'reasoning') return null;
        return (
          <details key={index}>
            <summary>Reasoning</summary>
            <Text className="reasoning" text={part.text} />
          </details>
        );
      })}
    </li>
  );
}

function Text({ className, text }: { className: string; text: string }) {
  return (
    <p className={className} dir={directionOf(text)}>
      <UserText text={text} />
    </p>
  );
}

/** Only an image in the message itself gets a preview, so that no message makes the page load a URL. */
function Attachment({ file: { url, filename, mediaType } }: { file: FileUIPart }) {
  return (
    <figure>
      {url.startsWith('data:image/') && <img src={url} alt="Attached image" />}
      <figcaption>
        Attached: <UserText text={filename ?? mediaType} />
      </figcaption>
    </figure>
  );
}
