/** Keeps the chat of a tab across reloads. A real application stores its conversations in its database. */
import type { UIMessage } from 'ai';
import { generateId } from 'ai';
import { notify } from './notice.ts';
import type { TurnState } from './transport.ts';

const KEY = 'chat';

export interface SavedChat {
  readonly id: string;
  readonly messages: UIMessage[];
  readonly state: TurnState;
}

export function newChat(): SavedChat {
  return { id: generateId(), messages: [], state: 'idle' };
}

export function loadChat(): SavedChat {
  const json = sessionStorage.getItem(KEY);
  return json === null ? newChat() : (JSON.parse(json) as SavedChat);
}

export function saveChat(chat: SavedChat): void {
  try {
    sessionStorage.setItem(KEY, JSON.stringify(chat));
  } catch {
    notify('This chat is too large for the storage of the tab. A reload would lose its latest messages.');
  }
}
