import { useChat } from '@ai-sdk/react';
import { DefaultChatTransport, lastAssistantMessageIsCompleteWithApprovalResponses } from 'ai';
import { useEffect } from 'react';
import type { ChatMessage, SavedChat } from './storage.ts';
import { saveChat } from './storage.ts';

const RECONNECT_MS = 1000;

const transport = new DefaultChatTransport<ChatMessage>({ api: 'api/chat/' });

/** `useChat` for turns that outlive the page and its connection. */
export function useDurableChat(saved: SavedChat) {
  const chat = useChat<ChatMessage>({
    id: saved.id,
    messages: saved.messages,
    transport,
    resume: true,
    sendAutomaticallyWhen: lastAssistantMessageIsCompleteWithApprovalResponses,
  });
  const { id, messages, status, error, resumeStream } = chat;
  useEffect(() => saveChat({ id, messages }), [id, messages]);

  const last = messages.at(-1);
  const state = last?.metadata?.state;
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
    if (last.role === 'user') return chat.sendMessage({ parts: last.parts, messageId: last.id });
    return state === 'failed' ? chat.regenerate({ messageId: last.id }) : chat.sendMessage();
  }

  const isStuck = !isConnected && (error !== undefined || isRunning || last?.role === 'user');
  return { ...chat, last, state, isConnected, isRunning, isStuck, cancel, tryAgain };
}
