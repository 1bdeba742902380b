/** The driver of the TypeScript SDK. ../protocol.ts describes what it does. */
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import type {
  Hub,
  TaskContext,
  TaskInfo,
  TaskInput,
  TaskResult,
  Worker,
} from '../../../../src/client/index.ts';
import { Admin, connect, PermanentError, RetryLater, TaskFailedError } from '../../../../src/client/index.ts';
import type { BadValue, Call, ErrorSpec, Output, Step, TaskEnd, TaskSpec, TaskSummary } from '../protocol.ts';
import { lineOf } from '../protocol.ts';

class QuotaError extends Error {}

const hubs = new Map<string, Hub>();
const timeouts = new Map<string, number | undefined>();
const workers = new Map<string, Worker>();
const gates = new Map<string, PromiseWithResolvers<void>>();

function write(output: Output): void {
  process.stdout.write(lineOf(output));
}

function gate(name: string): PromiseWithResolvers<void> {
  if (!gates.has(name)) gates.set(name, Promise.withResolvers());
  return gates.get(name)!;
}

function errorOf({ kind, message = '', ms = 0, cause, members = [] }: ErrorSpec): Error {
  const options = cause && { cause: errorOf(cause) };
  switch (kind) {
    case 'quota':
      return new QuotaError(message, options);
    case 'permanent':
      return new PermanentError(message, options);
    case 'later':
      return new RetryLater(ms, message, options);
    case 'group':
      return new AggregateError(members.map(errorOf), message);
    case 'cancellation':
      return AbortSignal.abort().reason as Error;
  }
}

function valueOf(bad: BadValue): object {
  const value = { items: [{ score: 1 as unknown }] };
  value.items.push({ score: { nan: NaN, 'invalid-text': '\ud800', cycle: value }[bad] });
  return value;
}

function inputOf({ mailbox, steps = [], badValue, ...fields }: TaskSpec): TaskInput {
  return { ...fields, to: mailbox, payload: badValue ? valueOf(badValue) : steps };
}

function explode(): never {
  throw new QuotaError('crashed');
}

async function handle(hub: Hub, steps: readonly Step[], context: TaskContext): Promise<unknown> {
  for (const step of steps) {
    switch (step.do) {
      case 'progress':
        context.progress(50, step.text);
        break;
      case 'emit':
        write({ event: step.text });
        break;
      case 'awaitGate':
        await gate(step.text).promise;
        break;
      case 'awaitAbort':
        if (!context.signal.aborted) await once(context.signal, 'abort');
        break;
      case 'expireAtGate':
        void gate(step.text).promise.then(() => context.extend(1));
        break;
      case 'request':
        await Promise.all(step.tasks.map((task) => hub.request(inputOf(task), { signal: context.signal })));
        break;
      case 'throw':
        throw errorOf(step.error);
      case 'crash':
        return explode();
      case 'return':
        return step.value;
      case 'returnBadValue':
        return valueOf(step.badValue);
    }
  }
  return undefined;
}

async function request(hub: Hub, agent: string, task: TaskSpec): Promise<TaskEnd> {
  const progress: string[] = [];
  const onProgress = ({ message }: { message: string }): void => {
    progress.push(message);
    write({ event: `${agent}: ${message}` });
  };
  const options = { onProgress, timeoutMs: timeouts.get(agent) };
  const result = await hub.request(inputOf(task), options).catch((error: unknown): TaskResult => {
    if (error instanceof TaskFailedError) return error.result;
    throw error;
  });
  const { outcome, executor, attempts, error, payload } = result;
  return { outcome, executor, attempts, error, value: payload.length > 0 ? result.json() : null, progress };
}

function summaryOf({ id, state, executor, deadError, deadStack }: TaskInfo): TaskSummary {
  return { id, state, executor, deadError, deadStack };
}

async function run({ agent, op, args }: Call): Promise<unknown> {
  const hub = hubs.get(agent)!;
  switch (op) {
    case 'connect': {
      const { timeoutMs, ...options } = args;
      timeouts.set(agent, timeoutMs);
      hubs.set(agent, await connect({ ...options, agent, publishTimeoutMs: timeoutMs }));
      return null;
    }
    case 'close':
      return hub.close();
    case 'work': {
      const { mailbox, concurrency } = args;
      const worker = await hub.work(mailbox, (task, context) => handle(hub, task.json<Step[]>()!, context), {
        concurrency,
      });
      workers.set(mailbox, worker);
      return null;
    }
    case 'stop':
      return workers.get(args.mailbox)!.close();
    case 'publish':
      return (await hub.publish(inputOf(args.task))).duplicate;
    case 'publishBatch':
      return (await hub.publishBatch(args.tasks.map(inputOf))).outcomes.map(({ duplicate }) => duplicate);
    case 'request':
      return request(hub, agent, args.task);
    case 'cancel':
      return (await hub.cancel(args)) === 'cancelled';
    case 'getTask': {
      const info = await hub.getTask(args);
      return info && summaryOf(info);
    }
    case 'listTasks': {
      const tasks: TaskSummary[] = [];
      for await (const info of hub.listTasks(args)) tasks.push(summaryOf(info));
      return tasks;
    }
    case 'listAgents': {
      const { agents } = await hub.call(Admin.method.listAgents, { pageSize: 1_000 });
      return agents.filter(({ mailbox }) => mailbox === args.mailbox).map((view) => view.agent);
    }
    case 'openGate':
      return gate(args.name).resolve();
  }
}

for await (const line of createInterface(process.stdin)) {
  const call = JSON.parse(line) as Call;
  run(call).then(
    (value) => write({ call: call.call, value: value ?? null }),
    (error: unknown) => write({ call: call.call, error: String(error) }),
  );
}
process.exit(0);
