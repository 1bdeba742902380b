import type { Hub, StreamEvent, TaskInput, TaskStream } from '../../../src/client/index.ts';
import type { Agent, ServerOptions, Turn } from './server.ts';
import { TestA2aServer } from './server.ts';
import { until } from '../inbox.ts';
import type { CommandResult } from '../brokers/terminal.ts';
import { TestTerminal } from '../brokers/terminal.ts';

let mailboxes = 0;

/** An A2A server behind a new mailbox, with `agenthub work --a2a` running in this process. */
export class ServedMailbox implements AsyncDisposable {
  readonly name = `type:served-${++mailboxes}`;
  readonly server: TestA2aServer;
  terminal = new TestTerminal();
  private readonly broker: string;
  private readonly hub: Hub;
  private ended: Promise<CommandResult> | undefined;

  constructor(broker: string, hub: Hub, agent: Agent, options?: ServerOptions) {
    this.broker = broker;
    this.hub = hub;
    this.server = new TestA2aServer(agent, options);
  }

  /** The arguments that start the sidecar. */
  get command(): string[] {
    return ['--broker', this.broker, 'work', this.name, '--a2a', this.server.url, '--grace', '0'];
  }

  /** Starts the server and the sidecar, and waits until the sidecar takes tasks. */
  async start(...flags: readonly string[]): Promise<this> {
    await this.server.start();
    this.startSidecar(...flags);
    await this.printed('Working on');
    return this;
  }

  startSidecar(...flags: readonly string[]): void {
    this.terminal = new TestTerminal();
    this.ended = this.terminal.run(...this.command, ...flags);
  }

  /** Stops the sidecar gracefully. */
  stopSidecar(): Promise<CommandResult> | undefined {
    this.terminal.interrupt();
    return this.ended;
  }

  /** Waits until the sidecar has printed a text. */
  printed(text: string): Promise<void> {
    return until(() => (this.terminal.stdout.text + this.terminal.stderr.text).includes(text));
  }

  /** Publishes a task, and returns its events. */
  send(payload: TaskInput['payload'], fields: Partial<TaskInput> = {}): TaskStream {
    return this.hub.stream({ to: this.name, payload, ...fields });
  }

  /** Waits for the agent's execution with that index. */
  async turn(index: number): Promise<Turn> {
    await until(() => this.server.executions.length > index);
    return this.server.executions[index]!;
  }

  /** Waits until the server has been asked for an operation that matches. */
  requested(operation: RegExp): Promise<void> {
    return until(() => this.server.requests.some((request) => operation.test(request.operation)));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stopSidecar();
    await this.server.stop();
  }
}

/** Reads a stream up to its next event of a kind. Rejects if the task ends before that. */
export async function next<K extends StreamEvent['kind']>(
  stream: TaskStream,
  kind: K,
): Promise<Extract<StreamEvent, { kind: K }>> {
  for await (const event of stream) {
    if (event.kind === kind) return event as Extract<StreamEvent, { kind: K }>;
    if (event.kind === 'end') throw new Error(`the task has ${event.result.outcome}: ${event.result.error}`);
  }
  throw new Error('the stream has ended');
}

/** Streams "one ", waits for the test, and streams "two". */
export async function twoSteps(turn: Turn): Promise<void> {
  turn.begin();
  turn.status('WORKING', 'thinking');
  turn.artifact('answer', 'one ');
  await turn.wait();
  turn.artifact('answer', 'two', { append: true, lastChunk: true });
  turn.status('COMPLETED');
}

/** Asks when, and books that day once the test lets it proceed. Until then the task still shows the question. */
export async function booking(turn: Turn): Promise<void> {
  turn.begin();
  if (turn.context.task === undefined) {
    turn.artifact('answer', 'Rome, ');
    return turn.status('INPUT_REQUIRED', 'When?');
  }
  await turn.wait();
  turn.artifact('answer', String(turn.value), { append: true });
  turn.status('COMPLETED');
}
