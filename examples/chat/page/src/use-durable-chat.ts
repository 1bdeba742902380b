import { useChat } from '@ai-sdk/react';
import { isToolUIPart, lastAssistantMessageIsCompleteWithApprovalResponses } from 'ai';
import { useEffect, useState } from 'react';
import type { SavedChat } from './storage.ts';
import { saveChat } from './storage.ts';
import { TurnTransport } from './transport.ts';

const RECONNECT_MS = 1000;

/** `useChat` for turns that outlive the page and its connection. */
export function useDurableChat(saved: SavedChat) {
  const [state, setState] = useState(saved.state);
  const [transport] = useState(() => new TurnTransport('api/chat/', setState));
  const chat = useChat({
    id: saved.id,
    messages: saved.messages,
    transport,
    resume: true,
    sendAutomaticallyWhen: lastAssistantMessageIsCompleteWithApprovalResponses,
  });
  const { id, messages, status, error, resumeStream } = chat;
  useEffect(() => saveChat({ id, messages, state }), [id, messages, state]);

  const last = messages.at(-1);
  const needsApproval = !!last?.parts.some(
    (part) => isToolUIPart(part) && part.state === 'approval-requested',
  );
  const isConnected = status === 'submitted' || status === 'streaming';
  const isRunning = state === 'running' || state === 'waiting';

  useEffect(() => {
    if (!error || !isRunning) return;
    const timer = setTimeout(() => void resumeStream(), RECONNECT_MS);
    return () => clearTimeout(timer);
  }, [error, isRunning, resumeStream]);

  /** `chat.stop()` would only close the connection, as a reload does. */
  async function cancel(): Promise<void> {
    const response = await fetch(`api/chat/${id}/stream`, { method: 'DELETE' });
    if (!response.ok) throw new Error(await response.text());
    // Without a message, `sendMessage` reads the last answer again.
    if (!isConnected) await chat.sendMessage();
  }

  /** Runs the turn again only if it has failed: the back end recognizes a message that it has got before. */
  function tryAgain(): Promise<void> {
    if (!last) return resumeStream();
    if (state === 'failed') return chat.regenerate({ messageId: last.id });
    return chat.sendMessage(last.role === 'user' ? { parts: last.parts, messageId: last.id } : undefined);
  }

  const isUnanswered = last?.role === 'user' && state !== 'stopped';
  const isStuck = !isConnected && (error !== undefined || isRunning || isUnanswered);
  return { ...chat, last, state, needsApproval, isConnected, isRunning, isStuck, cancel, tryAgain };
}
