import { expect } from '@jest/globals';
import type { Hub, TaskInput } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import type { Deployment } from '../../conformance/deployment.ts';
import type { Reply } from '../../support/clients/http-api.ts';
import { HttpClient } from '../../support/clients/http-api.ts';
import { retry } from './page.ts';
import { tokenOf } from './users.ts';

/** The address of a task. */
export interface TaskRef {
  readonly mailbox: string;
  readonly id: string;
}

/** An administrator's access to one namespace, to prepare what the console shows and to check what it has done. */
export class Namespace {
  readonly name: string;
  readonly token: string;
  readonly http: HttpClient;
  private readonly address: string;
  private readonly hubs = new Map<string, Promise<Hub>>();

  constructor(name: string, { far }: Pick<Deployment, 'far'>) {
    this.name = name;
    this.token = tokenOf('admin', name);
    this.address = `127.0.0.1:${far.embedded.grpcPort}`;
    this.http = new HttpClient(far.embedded.privateHttpPort!, {
      headers: { authorization: `Bearer ${this.token}` },
    });
  }

  /** The connection of an agent. */
  agent(agent: string, client = 'test'): Promise<Hub> {
    const { address, token, hubs } = this;
    if (!hubs.has(agent)) hubs.set(agent, connect({ address, token, agent, client, env: {}, logger: false }));
    return hubs.get(agent)!;
  }

  /** Attaches a worker of the agent `worker`. */
  async work(...parameters: Parameters<Hub['work']>): Promise<void> {
    await (await this.agent('worker')).work(...parameters);
  }

  /** Publishes a retained task as the agent `sender`. */
  async publish(mailbox: string, id: string, task: TaskInput = {}): Promise<TaskRef> {
    const hub = await this.agent('sender');
    await hub.publish({ to: mailbox, id, payload: `input of ${id}`, retain: true, ...task });
    return { mailbox, id };
  }

  /** The JSON of a route. */
  async get(path: string): Promise<Reply['json']> {
    const { status, text, json } = await this.http.get(path);
    if (status !== 200) throw new Error(`GET ${path} has failed: ${text}`);
    return json;
  }

  /** Waits until the JSON of a route matches. */
  expectJson(path: string, expected: Record<string, unknown>): Promise<void> {
    return retry(async () => expect(await this.get(path)).toMatchObject(expected));
  }

  /** Waits until a task, with its payload, matches. */
  expectTask({ mailbox, id }: TaskRef, expected: Record<string, unknown>): Promise<void> {
    const path = `/v1/mailboxes/${encodeURIComponent(mailbox)}/tasks/${encodeURIComponent(id)}`;
    return this.expectJson(`${path}?payload=true`, expected);
  }

  /** Waits until a list has exactly the tasks with these ids, in any order. */
  expectIds(path: string, ids: readonly string[]): Promise<void> {
    return retry(async () => {
      const { tasks } = await this.get(path);
      expect(tasks.map(({ id }: TaskRef) => id).sort()).toEqual(ids.toSorted());
    });
  }

  async close(): Promise<void> {
    await Promise.all([...this.hubs.values()].map(async (hub) => (await hub).close({ graceMs: 0 })));
  }
}
