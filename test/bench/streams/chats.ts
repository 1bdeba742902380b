import { setTimeout as sleep } from 'node:timers/promises';
import { median } from '../figures.ts';
import { Answer, nowMs, promptFor, sleepUntil, TURN } from './tokens.ts';

/** The schedule of a load, in times of `nowMs`. */
export interface Plan {
  readonly chats: number;
  /** The chats begin one after the other, between these times. */
  readonly startMs: number;
  readonly startedMs: number;
  /** The measured interval. */
  readonly fromMs: number;
  readonly toMs: number;
  /** The models end their answers at this time. */
  readonly endMs: number;
}

/** The tokens that have arrived in the measured interval, and their delays in milliseconds. */
export interface Delivery {
  readonly tokens: number;
  readonly p50: number;
  readonly p99: number;
}

/** Sends a prompt, and passes the text of the answer on until it ends. */
export type Ask = (prompt: string, onText: (text: string) => void) => Promise<void>;

/** Turns on an idle system. The pause is longer than any interval at which a client sends its batches. */
export const IDLE_TURNS = { warm: 5, measured: 40, tokens: 3, pauseMs: 30 } as const;

/** The median times of {@link IDLE_TURNS}, in milliseconds. */
export interface IdleTimes {
  /** From a prompt to its first token. */
  readonly firstTokenMs: number;
  /** From the same prompt to the result of a plain request, if the client makes one after each turn. */
  readonly requestMs?: number;
}

/** Counts tokens, and records their delays. */
export class Meter {
  private readonly plan: Plan;
  private readonly delays: number[] = [];
  private tokens = 0;

  constructor(plan: Plan) {
    this.plan = plan;
  }

  /** A token that is overdue at the end of the interval counts with its delay, so that a stall is not missed. */
  readonly record = (dueMs: number): void => {
    const atMs = nowMs();
    if (atMs < this.plan.fromMs || dueMs >= this.plan.toMs) return;
    this.delays.push(atMs - dueMs);
    if (atMs < this.plan.toMs) this.tokens++;
  };

  delivery(): Delivery {
    const sorted = Float64Array.from(this.delays).sort();
    const at = (share: number): number => sorted[Math.ceil(share * sorted.length) - 1] ?? NaN;
    return { tokens: this.tokens, p50: at(0.5), p99: at(0.99) };
  }
}

/** Runs chats that begin a turn as soon as the previous one has ended. `askOf` gets the number of a chat. */
export async function runChats(askOf: (chat: number) => Ask, plan: Plan): Promise<Delivery> {
  const meter = new Meter(plan);
  const chat = async (_: unknown, index: number): Promise<void> => {
    await sleepUntil(plan.startMs + ((plan.startedMs - plan.startMs) * index) / plan.chats);
    // The first turns differ in length, so that turns end at a steady rate from the start.
    let count = 1 + Math.floor(Math.random() * TURN.tokens);
    for (; nowMs() < plan.endMs; count = TURN.tokens)
      await turn(askOf(index), promptFor(count, plan.endMs), meter.record);
  };
  await Promise.all(Array.from({ length: plan.chats }, chat));
  return meter.delivery();
}

/** Measures the time from a prompt to its first token. */
export async function firstToken(ask: Ask, turns: typeof IDLE_TURNS): Promise<IdleTimes> {
  const times: number[] = [];
  for (let index = 0; index < turns.warm + turns.measured; index++) {
    await sleep(turns.pauseMs);
    const askedMs = nowMs();
    await turn(ask, promptFor(turns.tokens, askedMs + 60_000), () => (times[index] ??= nowMs() - askedMs));
  }
  return { firstTokenMs: median(times.slice(turns.warm)) };
}

async function turn(ask: Ask, prompt: string, onToken: (dueMs: number) => void): Promise<void> {
  const answer = new Answer(onToken);
  await ask(prompt, (text) => answer.add(text));
  answer.end();
}
