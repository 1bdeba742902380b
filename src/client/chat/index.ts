/** The back end of the AI SDK's `useChat`: `agenthub/client/chat`. */
export { emitPart } from './emit-part.ts';
export { eraseChat, eraseUserChats } from './erasure.ts';
export { chatHandler } from './handler.ts';
export { withOnFinish } from './on-finish.ts';
export type { FinishedTurn } from './on-finish.ts';
export type { ChatOptions, TurnFields } from './options.ts';
export type { UiMessage } from './parts/message.ts';
export type { TurnState } from './text-reply.ts';
export { readTurn } from './turn.ts';
export type { Message, Turn } from './turn.ts';
