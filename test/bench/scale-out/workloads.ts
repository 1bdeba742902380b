import { setTimeout as sleep } from 'node:timers/promises';
import type { Hub, ReceivedTask, TaskContext } from '../../../src/client/index.ts';
import { answerOf, promptOf } from '../round-trips/templates.ts';

/** The sizes of the work. Each payload and each chunk begins with the id of its operation. */
export const SHAPE = {
  promptKb: 8,
  toolCallKb: 1,
  steps: 2,
  subtasks: 2,
  chunks: 20,
  chunkBytes: 40,
  chunkIntervalMs: 50,
} as const;

/** The clients grow with the cluster, so that a perfect cluster of n brokers does n times the work of one. */
export const CLIENTS_PER_BROKER = { webServers: 2, workers: 4 } as const;

const ID_LENGTH = 10;
const PROMPT = promptOf(SHAPE.promptKb).slice(ID_LENGTH);
const TOOL_CALL = promptOf(SHAPE.toolCallKb).slice(ID_LENGTH);
const ANSWER = answerOf().slice(ID_LENGTH);
/** The capability that gets the sub-tasks of turns. */
export const TOOLS = 'tools';

type Handler = (task: ReceivedTask, context: TaskContext) => unknown;

/** What users do, and how workers answer. */
export interface Workload {
  /**
   * The operations in flight per core that saturate a single broker, and the brokers of a cluster. With more, an
   * operation would wait in queues for longer than a measurement takes.
   */
  readonly usersPerCore: { readonly single: number; readonly cluster: number };
  /** The handler of the capabilities that users call. */
  readonly handler: Handler;
  /** The handler of {@link TOOLS}, if the workload has sub-tasks. */
  readonly toolHandler?: Handler;
  /** Runs one operation. @throws Error if its result or its output is wrong. */
  readonly run: (hub: Hub, capability: string, id: string) => Promise<void>;
}

/** The workloads by name. */
export const WORKLOADS = {
  requests: { usersPerCore: { single: 1024, cluster: 1024 }, handler: answer, run: request },
  streams: { usersPerCore: { single: 512, cluster: 384 }, handler: streamAnswer, run: readStream },
  turns: { usersPerCore: { single: 512, cluster: 288 }, handler: turn, toolHandler: answer, run: readStream },
} as const satisfies Record<string, Workload>;

export type WorkloadName = keyof typeof WORKLOADS;

/** The operations in flight for each broker. `limit` is its CPU limit, in cores. */
export function usersPerBroker(workload: WorkloadName, brokers: number, limit: number): number {
  return Math.round(WORKLOADS[workload].usersPerCore[brokers === 1 ? 'single' : 'cluster'] * limit);
}

/** The id of the operation with this number. */
export function operationId(number: number): string {
  return `${number}`.padStart(ID_LENGTH, '0');
}

function idOf(task: ReceivedTask): string {
  return task.text().slice(0, ID_LENGTH);
}

function chunkOf(id: string, index: number): string {
  return `${id} ${index} ${ANSWER.slice(index * SHAPE.chunkBytes)}`.slice(0, SHAPE.chunkBytes);
}

function answer(task: ReceivedTask): string {
  return idOf(task) + ANSWER;
}

/** Emits chunks at the pace of a model. Chunks without pauses would share one commit. */
async function streamAnswer(task: ReceivedTask, { emit }: TaskContext): Promise<string> {
  const id = idOf(task);
  for (let index = 0; index < SHAPE.chunks; index++) {
    await sleep(SHAPE.chunkIntervalMs);
    await emit(chunkOf(id, index));
  }
  return id + ANSWER;
}

async function turn(task: ReceivedTask, context: TaskContext): Promise<string> {
  const id = idOf(task);
  const payload = await context.step('plan', () => id + TOOL_CALL);
  const calls = Array.from({ length: SHAPE.subtasks }, (_, index) =>
    context.request({ capability: TOOLS, payload }, { key: `tool-${index}` }),
  );
  for (const result of await Promise.all(calls)) check(result.text(), id + ANSWER);
  return context.step('answer', () => streamAnswer(task, context));
}

async function request(hub: Hub, capability: string, id: string): Promise<void> {
  const result = await hub.request({ capability, payload: id + PROMPT });
  check(result.text(), id + ANSWER);
}

async function readStream(hub: Hub, capability: string, id: string): Promise<void> {
  const stream = hub.stream({ capability, payload: id + PROMPT });
  let result = '';
  for await (const event of stream) if (event.kind === 'end') result = event.result.text();
  check(result, id + ANSWER);
  check(stream.text, Array.from({ length: SHAPE.chunks }, (_, index) => chunkOf(id, index)).join(''));
}

function check(actual: string, expected: string): void {
  if (actual === expected) return;
  const describe = (text: string): string => `${text.length} characters (${text.slice(0, 40)}…)`;
  throw new Error(`expected ${describe(expected)}, but got ${describe(actual)}`);
}
