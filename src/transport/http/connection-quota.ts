import type { Socket } from 'node:net';

/** Limits the connections of one kind of request. A connection counts until it closes or is released. */
export class ConnectionQuota {
  readonly #limit: number;
  /** The admitted connections, with their listeners for `close`. */
  readonly #admitted = new Map<Socket, () => void>();

  constructor(limit: number) {
    this.#limit = limit;
  }

  /** Counts the connection, and returns whether it is within the limit. */
  admit(socket: Socket): boolean {
    if (this.#admitted.has(socket)) return true;
    if (this.#admitted.size >= this.#limit || socket.closed) return false;
    const release = (): void => this.release(socket);
    this.#admitted.set(socket, release);
    socket.once('close', release);
    return true;
  }

  /** Stops counting the connection, until it is admitted again. */
  release(socket: Socket): void {
    const release = this.#admitted.get(socket);
    if (!release) return;
    this.#admitted.delete(socket);
    socket.off('close', release);
  }
}
