import type { MessageInitShape } from '@bufbuild/protobuf';
import type { MessageSchema } from '../../../src/wire/gen/compat/a2a_pb.ts';
import { Role, TaskState } from '../../../src/wire/gen/compat/a2a_pb.ts';
import type { AgentEvent } from '../../../src/wire/gen/compat/agenthub_pb.ts';
import { AgentHub } from '../../../src/wire/gen/compat/agenthub_pb.ts';
import type { Subscription, TestBroker } from '../brokers/broker.ts';

/** Something that takes gRPC calls, like a broker. */
export type Endpoint = Pick<TestBroker, 'call' | 'subscribe'>;

type MessageInit = Exclude<MessageInitShape<typeof MessageSchema>, { $typeName: string }>;

const { method } = AgentHub;

/** An agent that calls `agenthub.AgentHub` as the Go library does. */
export class HubAgent {
  readonly id: string;
  readonly #endpoint: Endpoint;
  readonly #metadata: Record<string, string>;

  constructor(endpoint: Endpoint, id: string, token?: string) {
    this.id = id;
    this.#endpoint = endpoint;
    this.#metadata = token === undefined ? {} : { authorization: `Bearer ${token}` };
  }

  call(name: keyof typeof method, request: object) {
    return this.#endpoint.call(method[name] as never, request as never, this.#metadata);
  }

  /** Sends a message; `to` may be empty. */
  send(to: string, message: MessageInit, eventType = 'message') {
    return this.call('publishMessage', {
      message: { messageId: 'm', role: Role.USER, ...message },
      routing: { fromAgentId: this.id, toAgentId: to, eventType },
    });
  }

  /** Sends a task with one text part. */
  request(to: string, taskId: string, text = 'hello', more: MessageInit = {}) {
    return this.send(to, { taskId, content: [textPart(text)], metadata: { task_type: 'echo' }, ...more });
  }

  status(taskId: string, state: TaskState, text = 'status') {
    const status = { state, update: { messageId: 's', role: Role.AGENT, content: [textPart(text)] } };
    return this.call('publishTaskUpdate', {
      update: { taskId, status, final: state !== TaskState.WORKING },
      routing: { fromAgentId: this.id, eventType: 'task_completion' },
    });
  }

  artifact(taskId: string, text: string, { artifactId = 'a', append = false, lastChunk = true } = {}) {
    return this.call('publishTaskArtifact', {
      artifact: { taskId, artifact: { artifactId, parts: [textPart(text)] }, append, lastChunk },
      routing: { fromAgentId: this.id, eventType: 'task_artifact' },
    });
  }

  /** Sends the final status, and then the artifact. */
  async complete(taskId: string, text: string): Promise<void> {
    await this.status(taskId, TaskState.COMPLETED);
    await this.artifact(taskId, text);
  }

  get(taskId: string, historyLength = 0) {
    return this.call('getTask', { taskId, historyLength });
  }

  tasks(filter: object = {}): Promise<Subscription<AgentEvent>> {
    return this.#subscribe(method.subscribeToTasks, filter);
  }

  messages(filter: object = {}): Promise<Subscription<AgentEvent>> {
    return this.#subscribe(method.subscribeToMessages, filter);
  }

  events(filter: object = {}): Promise<Subscription<AgentEvent>> {
    return this.#subscribe(method.subscribeToAgentEvents, filter);
  }

  /** Resolves when the subscription is active. */
  #subscribe(rpc, filter: object): Promise<Subscription<AgentEvent>> {
    const stream = this.#endpoint.subscribe(
      rpc,
      { agentId: this.id, ...filter },
      { metadata: this.#metadata },
    );
    return new Promise((resolve, reject) => {
      stream.call.on('metadata', () => resolve(stream));
      stream.call.on('error', reject);
    });
  }
}

/** A text part. */
export function textPart(value: string) {
  return { part: { case: 'text', value } } as const;
}

/** The texts of some parts, joined. */
export function textIn(parts): string {
  return parts.map(({ part }) => part.value).join('');
}

/** An event in a few words: `task t1 hello`, `status t1 COMPLETED`, `artifact t1 done`, `message hello`, `card a`. */
export function summary({ payload }: AgentEvent): string {
  switch (payload.case) {
    case 'task':
      return `task ${payload.value.id} ${payload.value.history.map(({ content }) => textIn(content)).join()}`;
    case 'statusUpdate':
      return `status ${payload.value.taskId} ${stateName(payload.value)}`;
    case 'artifactUpdate':
      return `artifact ${payload.value.taskId} ${textIn(payload.value.artifact?.parts)}`;
    case 'message':
      return `message ${textIn(payload.value.content)}`;
    default:
      return `card ${payload.value?.agentId}`;
  }
}

/** The summaries of the next events. */
export async function next(stream: Subscription<AgentEvent>, count = 1): Promise<string[]> {
  return (await stream.take(count)).map(summary);
}

/** The state of a task or of a status update, by name. */
export function stateName({ status }): string | undefined {
  return Object.entries(TaskState).find(([, number]) => number === status?.state)?.[0];
}
