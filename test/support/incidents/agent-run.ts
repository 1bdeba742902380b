import type { ServerResponse } from 'node:http';
import type { Hub, TaskResult, TaskStream } from '../../../src/client/index.ts';
import type { Reply } from '../frameworks/mock-openai.ts';

/** The payload of a task: the API key, the retries of the provider's client, and the adapter's stall timeout. */
export interface Order {
  readonly key: string;
  readonly retries: number;
  readonly stallS: number;
}

/** A request at the provider. */
interface ModelCall {
  readonly run: AgentRun;
  /** The number of earlier requests for the same call. */
  readonly repeats: number;
  readonly response: ServerResponse;
}

/** What a run does, and what happens to it. */
export interface Plan extends Partial<Order> {
  /** Whether the first tool runs a sub-agent, whose calls are `sub0` to `sub2`. */
  readonly isNested?: boolean;
  /** Changes of the provider's replies, by the name of the call: `main0` to `main2`. */
  readonly faults?: Record<string, (call: ModelCall) => Reply>;
}

const LAST_TURN = 2;
/** Ends a run that hangs before its test times out, so that the test can name it. */
const PATIENCE_MS = 180_000;

/** One task, with its reader and its model. An agent makes three model calls, with a tool call between each two. */
export class AgentRun {
  readonly id: string;
  readonly stream: TaskStream;
  readonly ended: Promise<TaskResult | Error>;
  hasEnded = false;
  /** The names of the calls that the provider has received, and of those that it has not refused. */
  readonly requested: string[] = [];
  readonly paid: string[] = [];
  private readonly plan: Plan;
  private readonly reading = new AbortController();

  constructor(hub: Hub, to: string, id: string, plan: Plan) {
    const { key = 'good', retries = 0, stallS = 3600 } = plan;
    this.id = id;
    this.plan = plan;
    const task = { to, id, payload: { key, retries, stallS } };
    this.stream = hub.stream(task, { signal: this.reading.signal });
    this.ended = this.read()
      .catch((error: Error) => error)
      .finally(() => (this.hasEnded = true));
  }

  /** Like `ended`, but gives up on a run that hangs. */
  end(): Promise<TaskResult | Error> {
    const timer = setTimeout(() => this.reading.abort(), PATIENCE_MS);
    return this.ended.finally(() => clearTimeout(timer));
  }

  /** The model's reply to an agent that has the results of `turn` tool calls. */
  reply(agent: string, turn: number, response: ServerResponse): Reply {
    const name = `${agent}${turn}`;
    const repeats = this.requested.filter((one) => one === name).length;
    const fault = this.plan.faults?.[name]?.({ run: this, repeats, response });
    this.requested.push(name);
    if (response.req.headers.authorization !== 'Bearer good') return { status: 401 };
    if (!fault?.status) this.paid.push(name);
    const call =
      this.plan.isNested && name === 'main0'
        ? { name: 'ask', arguments: { run: `${this.id} sub` } }
        : { name: 'look_up', arguments: { run: this.id } };
    return { text: `${name} ends.`, ...(turn < LAST_TURN && { calls: [call] }), ...fault };
  }

  private async read(): Promise<TaskResult> {
    for await (const event of this.stream) if (event.kind === 'end') return event.result;
    throw new Error('the stream has no end');
  }
}
