import type { HubError } from '../std/errors.ts';

/** Answers a question of another broker, by calling `answer` once. */
export type RpcHandler = (
  request: Buffer,
  answer: (error: HubError | undefined, response: Uint8Array) => void,
) => void;

/** Questions between brokers. */
export interface Peers {
  /** Registers how this broker answers a question. */
  answer(question: string, answerer: RpcHandler): void;
  /**
   * Asks a broker. `done` is called once, asynchronously: with the response, with the error of the other broker, or
   * with `unavailable` if it did not answer in time.
   */
  ask(
    broker: string,
    question: string,
    request: Uint8Array,
    timeoutMs: number,
    done: (error: HubError | undefined, response: Buffer) => void,
  ): void;
}
