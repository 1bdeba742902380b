import { crc32 } from 'node:zlib';
import type { TaskStatus } from '@a2a-js/sdk';
import { z } from 'zod';
import type { Content } from '../client/index.ts';
import { isInterrupted } from '../wire/a2a/messages.ts';

const STATE = z.object({
  /** The server's ids. */
  taskId: z.string(),
  contextId: z.string(),
  /** When the broker had accepted its task. A replay of the dead letter changes that time. */
  acceptedAtMs: z.number(),
  /** How many inputs of the broker's task were sent, or were about to be sent. */
  inputs: z.number(),
  /** The question that the last of those inputs answers, until the server asks again. */
  answered: z.object({ timestamp: z.string(), message: z.number() }).optional(),
  /** The artifacts that the caller had at the last question. */
  passedOn: z.array(z.tuple([z.string(), z.tuple([z.number(), z.number()]).readonly()])),
  /** The server's task has failed or is lost, so a replay of the dead letter needs a new one. */
  hasFailed: z.boolean().optional(),
});

/** What a delivery saves with the broker's task, so that the next one continues the server's task. */
export type SavedState = z.infer<typeof STATE>;

/** The saved state; undefined if there is none, or if another kind of worker has saved it. */
export function savedStateIn(content: Content | undefined): SavedState | undefined {
  return content?.kind === 'json' ? STATE.safeParse(content.json()).data : undefined;
}

/** Identifies the status of a task that waits for a message. */
export function questionOf(status: TaskStatus | undefined): NonNullable<SavedState['answered']> {
  const { message, timestamp = '' } = status ?? {};
  return { timestamp, message: message ? crc32(JSON.stringify([message.messageId, message.parts])) : 0 };
}

/**
 * Whether a snapshot still shows the question that has been answered. Servers change the state only when the agent
 * does, although some remove the status message at once.
 */
export function showsAnswered({ answered }: SavedState, status: TaskStatus | undefined): boolean {
  if (!answered || !status || !isInterrupted(status.state)) return false;
  const { timestamp, message } = questionOf(status);
  return timestamp === answered.timestamp && (message === 0 || message === answered.message);
}
