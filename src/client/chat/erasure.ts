import { CHAT_USER_HEADER } from '../../core/chat-turn.ts';
import { invalidField } from '../base/checks.ts';
import type { Hub } from '../hub/hub.ts';
import type { EraseOptions, Erasure } from '../queries/erasures.ts';
import { CHAT_ID, conversationOf } from './request.ts';

/**
 * Erases the turns of one chat with their descendants, like `Hub.erase`. `user` is what the route's `user` returns, and
 * `chatId` is the id in `useChat`.
 */
export async function eraseChat(
  hub: Hub,
  user: string,
  chatId: string,
  options: EraseOptions = {},
): Promise<Erasure> {
  checkUser(user);
  if (typeof chatId !== 'string' || !CHAT_ID.test(chatId))
    throw invalidField('chatId', 'must have 1 to 128 letters, digits, "-" or "_"');
  return hub.erase({ contextId: conversationOf(user, chatId) }, options);
}

/** Erases all chats of a user in all mailboxes, like `Hub.erase`. The user's other tasks stay. */
export async function eraseUserChats(hub: Hub, user: string, options: EraseOptions = {}): Promise<Erasure> {
  checkUser(user);
  return hub.erase({ header: { name: CHAT_USER_HEADER, value: user.toWellFormed() } }, options);
}

function checkUser(user: unknown): void {
  if (typeof user !== 'string' || user === '') throw invalidField('user', 'must be text, and not empty');
}
