import { hash } from 'node:crypto';
import type { Message } from '@a2a-js/sdk';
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

/** Where a sidecar works. Sidecars of other namespaces and mailboxes may share its server. */
export interface Scope {
  /** Empty for the default namespace. */
  readonly namespace: string;
  readonly mailbox: string;
}

/**
 * The ids of contexts and recent tasks. The server can't tell requesters apart, and would show any conversation or task
 * that a message names. So each requester has its own contexts, and a reference is dropped unless it names a recent task
 * of the same requester.
 */
export class ServerIds {
  readonly #scope: Scope;
  readonly #atServer = new BoundedCache<string>(REMEMBERED);
  readonly #atBroker = new BoundedCache<string>(REMEMBERED);

  constructor(scope: Scope) {
    this.#scope = scope;
  }

  /** The ids as a requester may use them. */
  of(requester: string): TaskIds {
    const owner = ownerOf(requester, this.#scope);
    const keyOf = (id: string): string => `${owner}\n${id}`;
    const translate = ({ referenceTaskIds }: Message, ids: BoundedCache<string>): string[] =>
      referenceTaskIds.flatMap((id) => ids.get(keyOf(id)) ?? []);
    return {
      add: (brokerId, serverId) => {
        this.#atServer.set(keyOf(brokerId), serverId);
        this.#atBroker.set(keyOf(serverId), brokerId);
      },
      contextAtServer: (contextId) => contextId && uuidOf(keyOf(contextId)),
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
}

/**
 * Whose conversations these are. Servers store the ids that derive from it, so it must never change. Callers without a
 * requester have only their mailbox in common. Names have no control characters, so no two owners give the same text.
 */
function ownerOf(requester: string, { namespace, mailbox }: Scope): string {
  const name = requester === '' ? `\r${mailbox}` : requester;
  return namespace === '' ? name : `${namespace}\t${name}`;
}

/** A UUID of version 8 that depends only on the text. Some servers accept no other form of context id. */
function uuidOf(text: string): string {
  return hash('sha256', text, 'hex').replace(/^(.{8})(.{4}).(.{3}).(.{3})(.{12}).*/, '$1-$2-8$3-8$4-$5');
}
