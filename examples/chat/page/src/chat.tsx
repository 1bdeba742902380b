import { convertFileListToFileUIParts } from 'ai';
import type { FileUIPart } from 'ai';
import type { ChangeEvent, SubmitEvent } from 'react';
import { useRef, useState } from 'react';
import { Message } from './message.tsx';
import { notify } from './notice.ts';
import type { SavedChat } from './storage.ts';
import type { TurnState } from './transport.ts';
import { useDurableChat } from './use-durable-chat.ts';
import { UserText } from './user-text.tsx';

const STATUS: Partial<Record<TurnState, string>> = {
  running: 'Answering…',
  waiting: 'Waiting for a colleague…',
  stopped: 'Stopped.',
};
/** What the models of OpenAI's API take. */
const FILE_TYPES = ['image/png', 'image/jpeg', 'image/gif', 'image/webp', 'application/pdf', 'text/plain'];

export function Chat({ saved, onNewChat }: { saved: SavedChat; onNewChat: () => void }) {
  const chat = useDurableChat(saved);
  const { messages, last, state, needsApproval, error, isConnected, isRunning, isStuck } = chat;
  const [draft, setDraft] = useState('');
  const [files, setFiles] = useState<FileUIPart[]>([]);
  const [cancelError, setCancelError] = useState('');
  const input = useRef<HTMLInputElement>(null);
  const isUnfinished = isRunning || needsApproval;

  /** Each action removes its own button, which would lose the keyboard's focus. */
  function act(action: () => unknown): void {
    setCancelError('');
    action();
    input.current?.focus();
  }

  function send(event: SubmitEvent): void {
    event.preventDefault();
    const hasText = draft.trim() !== '';
    if (!hasText && files.length === 0) return;
    act(() => chat.sendMessage(hasText ? { text: draft, files } : { files }));
    setDraft('');
    setFiles([]);
  }

  async function attach({ target }: ChangeEvent<HTMLInputElement>): Promise<void> {
    const chosen = await convertFileListToFileUIParts(target.files ?? undefined);
    target.value = '';
    if (chosen.every(({ mediaType }) => FILE_TYPES.includes(mediaType))) setFiles(chosen);
    else notify('Attach an image, a PDF or a text file.');
    input.current?.focus();
  }

  const cancel = () => chat.cancel().catch(() => setCancelError('The answer could not be stopped.'));
  const problem = cancelError || (error && isRunning ? 'Reconnecting…' : error?.message);

  return (
    <>
      <header>
        <div>
          <h1>AgentHub chat</h1>
          <p>Reload the page or kill the worker during an answer, and the answer continues.</p>
        </div>
        <button onClick={onNewChat} disabled={isConnected}>
          New chat
        </button>
      </header>
      <main>
        <section aria-label="Conversation" tabIndex={0}>
          <ol aria-live="polite" aria-busy={isConnected}>
            {messages.map((message) => (
              <Message
                key={message.id}
                message={message}
                isLast={message === last}
                onDecide={(decision) => act(() => chat.addToolApprovalResponse(decision))}
              />
            ))}
          </ol>
        </section>
        <div className="bar">
          <p role="status" className={problem ? 'problem' : undefined}>
            {problem ?? (needsApproval ? 'The assistant needs your approval.' : STATUS[state])}
          </p>
          {isStuck && <button onClick={() => act(chat.tryAgain)}>Try again</button>}
          {isUnfinished && <button onClick={() => act(cancel)}>Stop</button>}
          {last && !isConnected && !isStuck && !isUnfinished && (
            <button onClick={() => act(() => chat.regenerate({ messageId: last.id }))}>Regenerate</button>
          )}
        </div>
        {files.map(({ filename }) => (
          <p key={filename} className="attached">
            <UserText text={filename} /> <button onClick={() => act(() => setFiles([]))}>Remove</button>
          </p>
        ))}
        <form onSubmit={send}>
          <label>
            Attach
            <input
              type="file"
              accept={FILE_TYPES.join()}
              onChange={(event) => void attach(event).catch(() => notify('The file could not be read.'))}
            />
          </label>
          <input
            ref={input}
            aria-label="Message"
            placeholder="The teapot of order A-17 is broken."
            autoComplete="off"
            autoFocus
            value={draft}
            onChange={(event) => setDraft(event.target.value)}
          />
          <button className="primary" disabled={isConnected}>
            Send
          </button>
        </form>
      </main>
    </>
  );
}
