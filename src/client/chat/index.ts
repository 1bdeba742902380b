/** The back end of the AI SDK's `useChat`: `agenthub/client/chat`. */
export { eraseChat, eraseUserChats } from './erasure.ts';
export { chatHandler } from './handler.ts';
export type { ChatOptions } from './handler.ts';
export type { Message, Turn } from './request.ts';
export type { TurnState } from './reply.ts';
export type { TurnFields } from './tasks.ts';
