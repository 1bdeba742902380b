'use client';

import { useChat } from '@ai-sdk/react';
import type { UIMessage } from 'ai';
import {
  DefaultChatTransport,
  lastAssistantMessageIsCompleteWithApprovalResponses as hasDecisions,
  lastAssistantMessageIsCompleteWithToolCalls as hasResults,
} from 'ai';
import type { SubmitEvent } from 'react';
import { Part } from './part';

const transport = new DefaultChatTransport({ body: () => ({ language: navigator.language }) });

export function Chat({ id, saved }: { id: string; saved: UIMessage[] }) {
  const chat = useChat({
    id,
    messages: saved,
    transport,
    sendAutomaticallyWhen: (state) => hasDecisions(state) || hasResults(state),
    onToolCall({ toolCall: { toolName, toolCallId } }) {
      if (toolName !== 'getTimeZone') return;
      const output = Intl.DateTimeFormat().resolvedOptions().timeZone;
      void chat.addToolOutput({ tool: toolName, toolCallId, output });
    },
  });
  const isBusy = chat.status === 'submitted' || chat.status === 'streaming';

  function send(event: SubmitEvent<HTMLFormElement>) {
    event.preventDefault();
    const { text, files } = event.currentTarget;
    void chat.sendMessage({ text: text.value, files: files.files });
    event.currentTarget.reset();
  }

  return (
    <main>
      {chat.messages.map(({ id, role, parts }) => (
        <article key={id}>
          <h2>{role === 'user' ? 'You' : 'Assistant'}</h2>
          {parts.map((part, index) => (
            <Part key={index} part={part} onDecide={chat.addToolApprovalResponse} />
          ))}
        </article>
      ))}
      <p role="status">{chat.error?.message ?? chat.status}</p>
      {isBusy && <button onClick={chat.stop}>Stop</button>}
      <form onSubmit={send}>
        <input name="text" aria-label="Message" placeholder="My teapot is broken." required />
        <input name="files" aria-label="Attachment" type="file" />
        <button disabled={isBusy}>Send</button>
      </form>
    </main>
  );
}
