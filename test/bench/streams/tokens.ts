import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';

/** A turn of a chat. python/tokens.py has the same figures and formats. */
export const TURN = { promptKb: 8, tokens: 300, gapMs: 20 } as const;

const PROMPT_TEXT = randomBytes(TURN.promptKb * 500).toString('hex');

/** The mailbox of all chats. */
export const MAILBOX = 'type:chat';

/** Milliseconds on the monotonic clock, which all processes of a machine share. */
export function nowMs(): number {
  return Number(process.hrtime.bigint()) / 1e6;
}

/** Resolves at a time of {@link nowMs}. */
export async function sleepUntil(atMs: number): Promise<void> {
  const ms = atMs - nowMs();
  if (ms > 0) await sleep(ms);
}

/** A prompt that asks the model for `count` tokens, or for fewer if they would last beyond `endMs`. */
export function promptFor(count: number, endMs: number): string {
  return `${count} ${Math.round(endMs)} `.padEnd(TURN.promptKb * 1000, PROMPT_TEXT);
}

/** A token has its number and the time at which it was due. The last one ends with a full stop. */
export function tokenOf(index: number, dueMs: number, isLast: boolean): string {
  return `${index}:${Math.round(dueMs * 1000)}${isLast ? '.' : ','}`;
}

/** Answers a prompt. Like a remote model, it keeps its schedule when its caller is slow. */
export async function* model(prompt: string): AsyncGenerator<string> {
  const [count, endMs] = prompt.split(' ', 2).map(Number) as [number, number];
  for (let index = 0, dueMs = nowMs(); ; index++, dueMs += TURN.gapMs * (0.5 + Math.random())) {
    await sleepUntil(dueMs);
    const isLast = index === count - 1 || nowMs() >= endMs;
    yield tokenOf(index, dueMs, isLast);
    if (isLast) return;
  }
}

/** Checks that the tokens of one answer arrive once and in order. */
export class Answer {
  isComplete = false;
  private count = 0;
  private readonly onToken: (dueMs: number) => void;

  constructor(onToken: (dueMs: number) => void) {
    this.onToken = onToken;
  }

  /** Takes one or more whole tokens. @throws Error if one is not the next. */
  add(text: string): void {
    for (const token of text.split(/(?<=[,.])/)) {
      const [index, dueUs] = token.slice(0, -1).split(':');
      if (this.isComplete || index !== `${this.count}`)
        throw new Error(`got the token "${token}" after ${this.count} tokens`);
      this.count++;
      this.isComplete = token.endsWith('.');
      this.onToken(Number(dueUs) / 1000);
    }
  }

  /** @throws Error if the last token has not arrived. */
  end(): void {
    if (!this.isComplete) throw new Error(`an answer was cut off after ${this.count} tokens`);
  }
}
