/** Keeps each chat in a file. A real app has a database, and checks who owns a chat. */
import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import type { UIMessage } from 'ai';

export function isChatId(id: string): boolean {
  return /^\w{1,64}$/.test(id);
}

export function loadMessages(id: string): UIMessage[] {
  return existsSync(fileOf(id)) ? JSON.parse(readFileSync(fileOf(id), 'utf8')) : [];
}

/** Adds the message to the chat, or replaces the one with the same id. */
export function saveMessage({ chatId, message }: { chatId: string; message: UIMessage }): void {
  const byId = new Map([...loadMessages(chatId), message].map((one) => [one.id, one]));
  mkdirSync('chats', { recursive: true });
  writeFileSync(`${fileOf(chatId)}.new`, JSON.stringify([...byId.values()]));
  renameSync(`${fileOf(chatId)}.new`, fileOf(chatId));
}

function fileOf(id: string): string {
  if (!isChatId(id)) throw new Error('The id of the chat is invalid.');
  return `chats/${id}.json`;
}
