/** Keeps the chat of a tab across reloads. A real application stores its conversations in its database. */
import type { UIMessage } from 'ai';
import { generateId } from 'ai';

const KEY = 'chat';

/** The back end puts the state of a turn into the metadata of its answer. */
export type TurnState = 'running' | 'waiting' | 'approval' | 'succeeded' | 'stopped' | 'failed';
export type ChatMessage = UIMessage<{ state: TurnState }>;

export interface SavedChat {
  readonly id: string;
  readonly messages: ChatMessage[];
}

export function newChat(): SavedChat {
  return { id: generateId(), messages: [] };
}

export function loadChat(): SavedChat {
  const json = sessionStorage.getItem(KEY);
  return json === null ? newChat() : (JSON.parse(json) as SavedChat);
}

export function saveChat(chat: SavedChat): void {
  sessionStorage.setItem(KEY, JSON.stringify(chat));
}
