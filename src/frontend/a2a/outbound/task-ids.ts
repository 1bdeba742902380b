import type { Message } from '@a2a-js/sdk';
import { BoundedCache } from '../../../std/collections/bounded-cache.ts';

const REMEMBERED_TASKS = 50_000;

/** The broker's and the server's ids of recent tasks. A reference to any other task is dropped, as neither side knows it. */
export class TaskIds {
  readonly #atServer = new BoundedCache<string>(REMEMBERED_TASKS);
  readonly #atBroker = new BoundedCache<string>(REMEMBERED_TASKS);

  add(brokerId: string, serverId: string): void {
    this.#atServer.set(brokerId, serverId);
    this.#atBroker.set(serverId, brokerId);
  }

  /** A caller's message with the server's ids. `taskId` is empty for a new task. */
  toServer<M extends Message>(message: M, taskId: string, contextId: string): M {
    return { ...message, taskId, contextId, referenceTaskIds: translate(message, this.#atServer) };
  }

  /** The server's message without the server's ids. The broker adds its own. */
  toBroker(message: Message): Message {
    return { ...message, taskId: '', contextId: '', referenceTaskIds: translate(message, this.#atBroker) };
  }
}

function translate({ referenceTaskIds }: Message, ids: BoundedCache<string>): string[] {
  return referenceTaskIds.flatMap((id) => ids.get(id) ?? []);
}
