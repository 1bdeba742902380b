import type { SubmitEvent } from 'react';
import { useRef, useState } from 'react';
import { Message } from './message.tsx';
import type { SavedChat, TurnState } from './storage.ts';
import { useDurableChat } from './use-durable-chat.ts';

const STATUS: Partial<Record<TurnState, string>> = {
  running: 'Answering…',
  waiting: 'Waiting for a colleague…',
  approval: 'The assistant needs your approval.',
  stopped: 'Stopped.',
};

export function Chat({ saved, onNewChat }: { saved: SavedChat; onNewChat: () => void }) {
  const chat = useDurableChat(saved);
  const { messages, last, state, error, isConnected, isRunning, isStuck } = chat;
  const [draft, setDraft] = useState('');
  const [cancelError, setCancelError] = useState('');
  const input = useRef<HTMLInputElement>(null);
  const isUnfinished = isRunning || state === 'approval';

  /** Each action removes its own button, which would lose the keyboard's focus. */
  function act(action: () => unknown): void {
    setCancelError('');
    action();
    input.current?.focus();
  }

  function send(event: SubmitEvent): void {
    event.preventDefault();
    if (draft.trim() === '') return;
    act(() => chat.sendMessage({ text: draft }));
    setDraft('');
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
            {problem ?? (state && STATUS[state])}
          </p>
          {isStuck && <button onClick={() => act(chat.tryAgain)}>Try again</button>}
          {isUnfinished && <button onClick={() => act(cancel)}>Stop</button>}
          {last && !isConnected && !isStuck && !isUnfinished && (
            <button onClick={() => act(() => chat.regenerate({ messageId: last.id }))}>Regenerate</button>
          )}
        </div>
        <form onSubmit={send}>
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
