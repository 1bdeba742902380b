import { writeFileSync } from 'node:fs';
import { Agent as HttpAgent } from 'node:http';
import { join } from 'node:path';
import type { TaskView } from '../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { Broker } from '../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { Registry } from '../../../../src/wire/gen/agenthub/v1/registry_pb.ts';
import type { PayloadRef } from '../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { TestBroker } from '../../../support/brokers/broker.ts';
import { Agent } from '../../../support/clients/agent.ts';
import { HttpClient } from '../../../support/clients/http-api.ts';
import { upload } from '../../../support/clients/uploads.ts';
import { WebhookReceiver, webhookSecret } from '../../../support/clients/webhook-receiver.ts';
import { until } from '../../../support/inbox.ts';
import type { Caller, Configuration } from './configurations.ts';
import { bearer } from './configurations.ts';
import type { LifeOptions, State, Task } from './life.ts';
import { ENDED, Life } from './life.ts';
import { mark } from './markers.ts';
import { OpenApiShapes } from './shapes.ts';

/** What an operation needs of its task, besides the state. */
export interface TaskOptions {
  readonly answerers?: string[];
  /** The mailbox is that of an agent, and not a capability. */
  readonly toAgent?: boolean;
  readonly hasCard?: boolean;
  /** The result goes to the reply mailbox. */
  readonly replies?: boolean;
}

/** A broker with one configuration, and the back end that sets up its tasks. */
export class World implements AsyncDisposable {
  readonly configuration: Configuration;
  readonly receiver = new WebhookReceiver();
  /** The markers that the references of large payloads stand for. */
  readonly references = new Map<string, string>();
  hub!: TestBroker;
  http!: HttpClient;
  worker!: Agent;
  shapes!: OpenApiShapes;
  readonly #connections = new HttpAgent({ keepAlive: true });
  readonly #shared = new Map<string, Promise<Task>>();
  readonly #tokens = new Map<string, Promise<string>>();
  #count = 0;

  constructor(configuration: Configuration) {
    this.configuration = configuration;
  }

  async start(more: Readonly<Record<string, object>> = {}): Promise<void> {
    const { files, backEnd } = this.configuration;
    const webhooks = { allow: (await this.receiver.start()).origin, secrets: webhookSecret() };
    // A broker that closes an idle connection could reset a request that has just been sent.
    const settings = { webhooks, http: { idleTimeoutMs: '1h' }, delivery: { maxAttempts: 3 }, ...more };
    this.hub = new TestBroker(settings);
    for (const [section, texts] of Object.entries(files))
      for (const [key, text] of Object.entries(texts)) {
        const path = join(this.hub.dir, key);
        writeFileSync(path, text);
        settings[section] = { ...settings[section], [key]: path };
      }
    await this.hub.start();
    this.http = new HttpClient(this.hub.embedded.httpPort, { agent: this.#connections });
    this.shapes = new OpenApiShapes((await this.http.get('/v1/openapi.json')).json);
    const hello = { readsJournals: true, replayVersion: 2, readsPayloadRefs: true };
    this.worker = await Agent.connect(this.hub, hello, backEnd);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.worker.drop();
    this.#connections.destroy();
    this.receiver.close();
    await this.hub.remove();
  }

  /** Calls as the back end. */
  readonly call: TestBroker['call'] = (method, request) =>
    this.hub.call(method, request, bearer(this.configuration.backEnd));

  /** A task that no operation changes. */
  shared(state: State, owner: string): Promise<Task> {
    return this.#shared.getOrInsertComputed(`${state} ${owner}`, async () => {
      const task = await this.plan(state, owner, { hasCard: state === 'queued' });
      await this.publish(task, { replies: true });
      await this.run(task);
      return task;
    });
  }

  /** Names a task and its mailbox. */
  async plan(
    state: State,
    owner: string,
    { toAgent, replies, hasCard, answerers = [] }: TaskOptions,
  ): Promise<Task> {
    // MCP has tools only for the first cards, so the latest mailbox sorts first. No name is a prefix of another.
    const number = 999_999 - this.nextNumber();
    const mailbox = `${toAgent ? 'worker' : 'type:job'}-${number}`;
    if (hasCard) await this.call(Registry.method.putCard, { mailbox, card: { description: mark('card') } });
    // Callers that read results at the same time must not take each other's.
    const requester =
      replies && owner === 'requester' ? `requester-${number}` : (this.#caller(owner)?.agent ?? owner);
    return { mailbox, id: mark('id', { owner, state }) + number, owner, requester, state, answerers };
  }

  /** Publishes a planned task with the credentials of its requester, where that is one of the callers. */
  async publish(task: Task, { replies = false }: TaskOptions): Promise<void> {
    const { mailbox, id, requester, state } = task;
    const marker = mark('payload', task);
    const published = {
      ...{
        to: mailbox,
        id,
        requester,
        type: 'job',
        contentType: 'text/plain',
        headers: { note: mark('header', task) },
      },
      ...{ retain: true, keepResult: replies, noReply: !replies },
      ...(state === 'uploaded'
        ? { payloadRef: await this.upload({ mailbox }, marker) }
        : { payload: Buffer.from(marker) }),
      ...(state === 'schedule' && { repeat: { cron: '0 0 29 2 *' } }),
    };
    const headers = this.#caller(task.owner)?.headers ?? bearer(this.configuration.backEnd);
    const { ack } = await this.hub.call(Broker.method.publish, { tasks: [published] }, headers);
    if (ack?.refused[0]) throw new Error(ack.refused[0].message);
  }

  /** Runs a published task until it has its state, and the history has it if it has ended. */
  async run(task: Task, options?: LifeOptions): Promise<Life> {
    const life = new Life(this, task);
    await life.run(options);
    const request = { mailbox: task.mailbox };
    if (ENDED.includes(task.state as never))
      await until(async () => (await this.call(Broker.method.searchTasks, request)).records.length > 0);
    return life;
  }

  /** The credentials with which a caller aims at a task. */
  async headersOf({ headers, taskToken }: Caller, { mailbox, id }: Task): Promise<Record<string, string>> {
    if (!taskToken) return headers;
    const path = `/v1/mailboxes/${mailbox}/tasks/${id}/tokens?allow=${taskToken.allow}`;
    const token = this.#tokens.getOrInsertComputed(`${taskToken.creator} ${path}`, async () => {
      const { json } = await this.http.post(path, '', this.#caller(taskToken.creator)!.headers);
      if (!json.token) throw new Error(`no task token: ${json.detail}`);
      return json.token;
    });
    return bearer(await token);
  }

  /** Uploads a marker. Whoever gets the reference has got the marker. */
  async upload(first: { mailbox: string; isResult?: boolean }, marker: string): Promise<PayloadRef> {
    const ref = await upload(this.hub, first, Buffer.from(marker), bearer(this.configuration.backEnd));
    this.references.set(ref.id, marker);
    return ref;
  }

  /** Attaches the back end's worker to a mailbox, and returns the number of the attachment. */
  async attach(mailbox: string, types: string[] = []): Promise<number> {
    const attachment = this.nextNumber();
    const { message } = await this.worker.attach(attachment, mailbox, { agent: 'handler', types });
    if (message) throw new Error(message);
    return attachment;
  }

  async view({ mailbox, id }: Task): Promise<TaskView> {
    return (await this.call(Broker.method.getTask, { mailbox, taskId: id })).task!;
  }

  until(task: Task, holds: (view: TaskView) => boolean): Promise<void> {
    return until(async () => holds(await this.view(task)));
  }

  nextNumber(): number {
    return ++this.#count;
  }

  #caller(name: string): Caller | undefined {
    return this.configuration.callers.find((caller) => caller.name === name);
  }
}
