import { hash } from 'node:crypto';
import type { Message } from '@a2a-js/sdk';
import type { ReceivedTask } from '../client/index.ts';
import { OWN_REQUESTER_HEADER } from '../core/own-requester.ts';
import { BoundedCache } from '../std/collections/bounded-cache.ts';

const REMEMBERED = 50_000;

/** Translates between the broker's and the server's ids, for the tasks of one requester. */
export interface TaskIds {
  /** Remembers the two ids of a task. */
  add(brokerId: string, serverId: string): void;
  /** The server's id for a caller's context. Empty stays empty, so that the server begins a conversation. */
  contextAtServer(contextId: string): string;
  /** A caller's message with the server's ids. `taskId` is empty for a new task. */
  toServer<M extends Message>(message: M, taskId: string, contextId: string): M;
  /** The server's message without the server's ids. The broker adds its own. */
  toBroker(message: Message): Message;
}

/** Options of {@link ServerIds}. */
export interface ServerIdsOptions {
  /** Whether each requester has its own contexts at the server. The requesters of `#caller` always have. */
  readonly separateContexts: boolean;
  readonly warn: (message: string) => void;
}

/**
 * The ids of recent tasks and contexts. The server can't tell requesters apart, and would show any task that a message
 * refers to. So a reference is dropped unless it names a recent task of the same requester.
 */
export class ServerIds {
  readonly #options: ServerIdsOptions;
  readonly #atServer = new BoundedCache<string>(REMEMBERED);
  readonly #atBroker = new BoundedCache<string>(REMEMBERED);
  /** The requester of each recent context, until the warning about a shared one has been given. */
  #requesters: BoundedCache<string> | undefined = new BoundedCache<string>(REMEMBERED);

  constructor(options: ServerIdsOptions) {
    this.#options = options;
  }

  /** The ids as the requester of a task may use them. */
  of({ requester, headers }: Pick<ReceivedTask, 'requester' | 'headers'>): TaskIds {
    // Names have no line breaks.
    const keyOf = (id: string): string => `${requester}\n${id}`;
    const translate = ({ referenceTaskIds }: Message, ids: BoundedCache<string>): string[] =>
      referenceTaskIds.flatMap((id) => ids.get(keyOf(id)) ?? []);
    return {
      add: (brokerId, serverId) => {
        this.#atServer.set(keyOf(brokerId), serverId);
        this.#atBroker.set(keyOf(serverId), brokerId);
      },
      contextAtServer: (contextId) => {
        if (contextId === '') return '';
        if (this.#options.separateContexts || OWN_REQUESTER_HEADER in headers)
          return uuidOf(keyOf(contextId));
        this.#warnIfShared(contextId, requester);
        return contextId;
      },
      toServer: (message, taskId, contextId) => {
        const referenceTaskIds = translate(message, this.#atServer);
        return { ...message, taskId, contextId, referenceTaskIds };
      },
      toBroker: (message) => {
        const referenceTaskIds = translate(message, this.#atBroker);
        return { ...message, taskId: '', contextId: '', referenceTaskIds };
      },
    };
  }

  #warnIfShared(contextId: string, requester: string): void {
    const key = uuidOf(contextId);
    const earlier = this.#requesters?.get(key) ?? requester;
    this.#requesters?.set(key, requester);
    if (earlier === requester) return;
    this.#requesters = undefined;
    this.#options.warn(
      `the requesters "${earlier}" and "${requester}" use the same context id, so they share a conversation at the A2A server; to keep their conversations apart, set --a2a-separate-contexts`,
    );
  }
}

/** A UUID of version 8 that depends only on the text. Some servers accept no other form of context id. */
function uuidOf(text: string): string {
  return hash('sha256', text, 'hex').replace(/^(.{8})(.{4}).(.{3}).(.{3})(.{12}).*/, '$1-$2-8$3-8$4-$5');
}
