import type { Hub, ReceivedTask, TaskContext } from '../../../src/client/index.ts';
import { answerOf, promptOf } from '../round-trips/templates.ts';
import type { Ask, Plan } from '../streams/chats.ts';
import { Meter, runChats } from '../streams/chats.ts';
import { model, nowMs, sleepUntil, TURN } from '../streams/tokens.ts';
import type { Work } from './samples.ts';

/** The sizes of the work. */
export const SHAPE = { ...TURN, toolCallKb: 1, steps: 2, subtasks: 2 } as const;

/** The clients grow with the cluster, so that a perfect cluster of n brokers does n times the work of one. */
export const CLIENTS_PER_BROKER = { webServers: 2, workers: 4 } as const;

/** The names are fixed, because a name determines its shard. */
const [AGENT, TOOLS] = ['summarize', 'tools'];
/** Each payload and each answer begins with an id. */
const ID_LENGTH = 10;
const PROMPT = promptOf(SHAPE.promptKb).slice(ID_LENGTH);
const TOOL_CALL = promptOf(SHAPE.toolCallKb).slice(ID_LENGTH);
const ANSWER = answerOf().slice(ID_LENGTH);

let lastId = 0;

/** What users do, and how workers answer. */
export interface Workload {
  /** The handler of each capability. */
  readonly handlers: Readonly<Record<string, (task: ReceivedTask, context: TaskContext) => unknown>>;
  /** Runs the users, each on its web server. @throws Error if a result or a token is wrong. */
  readonly run: (hubOf: (user: number) => Hub, plan: Plan) => Promise<Work>;
}

/** The workloads by name. */
export const WORKLOADS = {
  requests: { handlers: { [AGENT]: answer }, run: runRequests },
  turns: { handlers: { [AGENT]: turn, [TOOLS]: answer }, run: runTurns },
  'keyed-turns': {
    handlers: { [AGENT]: turn, [TOOLS]: answer },
    // Each load has new keys, because a key prefers the worker of its last turn.
    run: (hubOf, plan) => runTurns(hubOf, plan, (chat) => ({ serialKey: `${plan.startMs} ${chat}` })),
  },
} as const satisfies Record<string, Workload>;

export type WorkloadName = keyof typeof WORKLOADS;

function newId(): string {
  return `${++lastId}`.padStart(ID_LENGTH, '0');
}

function answer(task: ReceivedTask): string {
  return task.text().slice(0, ID_LENGTH) + ANSWER;
}

async function turn(task: ReceivedTask, context: TaskContext): Promise<string> {
  const payload = await context.step('plan', () => newId() + TOOL_CALL);
  const calls = Array.from({ length: SHAPE.subtasks }, (_, index) =>
    context.request({ capability: TOOLS, payload }, { key: `tool-${index}` }),
  );
  for (const result of await Promise.all(calls)) check(result.text(), payload);
  return context.step('answer', async () => {
    for await (const token of model(task.text())) await context.emit(token);
    return answer(task);
  });
}

async function runRequests(hubOf: (user: number) => Hub, plan: Plan): Promise<Work> {
  const meter = new Meter(plan);
  const user = async (_: unknown, index: number): Promise<void> => {
    await sleepUntil(plan.startMs + ((plan.startedMs - plan.startMs) * index) / plan.chats);
    for (let sentMs = nowMs(); sentMs < plan.endMs; sentMs = nowMs()) {
      const payload = newId() + PROMPT;
      check((await hubOf(index).request({ capability: AGENT, payload })).text(), payload);
      meter.record(sentMs);
    }
  };
  await Promise.all(Array.from({ length: plan.chats }, user));
  const { tokens: operations, ...delays } = meter.delivery();
  return { operations, ...delays };
}

async function runTurns(
  hubOf: (user: number) => Hub,
  plan: Plan,
  keyOf?: (chat: number) => { serialKey: string },
): Promise<Work> {
  const askOf =
    (chat: number): Ask =>
    async (payload, onText) => {
      for await (const event of hubOf(chat).stream({ capability: AGENT, payload, ...keyOf?.(chat) })) {
        if (event.kind === 'output') onText(event.content.text());
        if (event.kind === 'end') check(event.result.text(), payload);
      }
    };
  const { tokens, ...delays } = await runChats(askOf, plan);
  return { operations: tokens / SHAPE.tokens, ...delays };
}

function check(result: string, payload: string): void {
  const id = payload.slice(0, ID_LENGTH);
  if (result !== id + ANSWER) throw new Error(`"${id}" has got the answer "${result.slice(0, 40)}…"`);
}
