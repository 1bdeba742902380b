import type { Socket } from 'node:net';

/** Limits the connections of one kind of request. A connection counts from its first such request until it closes. */
export class ConnectionQuota {
  readonly #limit: number;
  readonly #admitted = new Set<Socket>();

  constructor(limit: number) {
    this.#limit = limit;
  }

  /** Counts the connection, and returns whether it is within the limit. */
  admit(socket: Socket): boolean {
    if (this.#admitted.has(socket)) return true;
    if (this.#admitted.size >= this.#limit || socket.closed) return false;
    this.#admitted.add(socket);
    socket.once('close', () => this.#admitted.delete(socket));
    return true;
  }
}
