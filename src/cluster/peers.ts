import type { HubError } from '../std/errors.ts';

/** Handles an RPC from another broker. It must call `respond` once. */
export type RpcHandler = (
  request: Buffer,
  respond: (error: HubError | undefined, response: Uint8Array) => void,
) => void;

/** RPC between brokers. */
export interface Peers {
  /** Registers the handler of a method. */
  handle(method: string, handler: RpcHandler): void;
  /**
   * Calls a method on a broker. `done` is called once, asynchronously: with the response, with the error of the other
   * broker, or with `unavailable` after the timeout.
   */
  call(
    broker: string,
    method: string,
    request: Uint8Array,
    timeoutMs: number,
    done: (error: HubError | undefined, response: Buffer) => void,
  ): void;
}
