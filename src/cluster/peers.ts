import type { HubError } from '../std/errors.ts';

/** Handles an RPC from another broker. It must call `respond` once. */
export type RpcHandler = (
  request: Buffer,
  answer: (error: HubError | undefined, response: Uint8Array) => void,
) => void;

/** RPC between brokers. */
export interface Peers {
  /** Registers the handler of a method. */
  answer(question: string, answerer: RpcHandler): void;
  /**
   * Calls a method on a broker. `done` is called once, asynchronously: with the response, with the error of the other
   * broker, or with `unavailable` after the timeout.
   */
  ask(
    broker: string,
    question: string,
    request: Uint8Array,
    timeoutMs: number,
    done: (error: HubError | undefined, response: Buffer) => void,
  ): void;
}
