/** The driver of the TypeScript SDK. ../protocol.ts describes what it does. */
import { AsyncLocalStorage } from 'node:async_hooks';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { z } from 'zod';
import type {
  Content,
  Erasure,
  Hub,
  QuestionEvent,
  StreamEvent,
  TaskContext,
  TaskInfo,
  TaskInput,
  TaskRecord,
  TaskResult,
  TaskStep,
  TaskStream,
  Payload,
  Worker,
} from '../../../../src/client/index.ts';
import {
  Admin,
  AnswerTimeout,
  connect,
  HubError,
  OUTAGE_RETRY,
  PermanentError,
  RetryLater,
  StepError,
  TaskFailedError,
  senderOf,
} from '../../../../src/client/index.ts';
import { ROLE } from '../../../../src/client/steps/outages.ts';
import type {
  BadValue,
  Call,
  ContentSpec,
  ErasureSummary,
  ErrorSpec,
  EventSummary,
  JournalStep,
  Output,
  RecordSummary,
  Step,
  StepSummary,
  StreamSummary,
  TaskEnd,
  TaskSpec,
  TaskSummary,
} from '../protocol.ts';
import { lineOf } from '../protocol.ts';

class QuotaError extends Error {}

const hubs = new Map<string, Hub>();
const timeouts = new Map<string, number | undefined>();
const workers = new Map<string, Worker>();
const gates = new Map<string, PromiseWithResolvers<void>>();
const openGates = new Set<string>();

const TYPES = {
  slot: z.string().refine((slot) => !openGates.has(slot), 'is taken'),
  price: z.object({ amount: z.number().transform((cents) => cents / 100) }),
};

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

function payloadOf(content: ContentSpec): Payload {
  if ('text' in content) return content.text;
  return 'hex' in content ? Buffer.from(content.hex, 'hex') : (content.json as Payload);
}

function specOf(content: Content): ContentSpec {
  if (content.kind === 'text') return { text: content.text() };
  return content.kind === 'json'
    ? { json: content.json() }
    : { hex: Buffer.from(content.payload).toString('hex') };
}

async function download(url: string): Promise<void> {
  const response = await fetch(url);
  const body = await response.text();
  if (!response.ok) throw new Error(`${response.status} ${body}`, { cause: response });
}

function explode(): never {
  throw new QuotaError('crashed');
}

/** Replaces each `when` step by its steps if it applies. */
function applicable(steps: readonly Step[], context: TaskContext): Exclude<Step, { do: 'when' }>[] {
  return steps.flatMap((step) => {
    if (step.do !== 'when') return [step];
    const { attempt = context.attempt, inputs = context.inputs.length } = step;
    const applies = attempt === context.attempt && inputs === context.inputs.length;
    return applies ? applicable(step.steps, context) : [];
  });
}

/** Where a list of instructions runs. */
interface Place {
  readonly hub: Hub;
  readonly agent: string;
  readonly context: TaskContext;
  readonly idempotencyKey?: string;
}

async function handle(steps: readonly Step[], place: Place): Promise<unknown> {
  const { hub, agent, context } = place;
  const notes: unknown[] = [];
  for (const step of applicable(steps, context)) {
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
      case 'fetch':
        await download(step.text);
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
      case 'restricted': {
        const answerers =
          (JSON.parse(process.env['ANSWERERS'] ?? 'null') as string[] | null) ?? step.answerers;
        const wait =
          step.wait === 'take'
            ? context.takeInputs(step.name, { answerers })
            : context[step.wait](step.name, { answer: {}, answerers });
        const values = step.wait === 'take' ? ((await wait) as unknown[]) : [await wait];
        const answers = values.map((value, index) => ({ value, ...senderOf(wait, index) }));
        notes.push(
          ...answers.map((each) => [each.value, each.answeredBy ?? '', each.onBehalfOf ?? '', each.atMs]),
        );
        break;
      }
      case 'delegate': {
        const { key, inheritFairnessKey, answers } = step;
        const result = await context
          .request(inputOf(step.task), { key, inheritFairnessKey, onQuestion: answerer(agent, answers) })
          .catch((cause: unknown) => {
            throw new QuotaError('no sub-task', { cause });
          });
        if (step.forward) return result;
        notes.push(result.taskId);
        break;
      }
      case 'throw':
        throw errorOf(step.error);
      case 'crash':
        return explode();
      case 'return':
        return step.value;
      case 'returnBadValue':
        return valueOf(step.badValue);
      case 'output':
        try {
          for (const chunk of step.chunks) await context.emit(payloadOf(chunk));
        } catch (error) {
          if (!step.ignoreError) throw error;
        }
        break;
      case 'save':
        await context.save(payloadOf(step.state));
        break;
      case 'suspend':
        if (context.inputs.length > step.inputs) break;
        return context.suspend(payloadOf(step.question), step.state && payloadOf(step.state), {
          answerers: step.answerers,
        });
      case 'returnContinuation':
        return { state: context.state ? specOf(context.state) : null, inputs: context.inputs.map(specOf) };
      case 'sleep':
        await context.sleep(step.ms, { key: step.key });
        break;
      case 'reportCost':
        context.reportCost(step.cost);
        break;
      case 'returnNotes':
        return notes;
      default:
        notes.push((await noteOf(step, place)) ?? null);
    }
  }
  return undefined;
}

async function noteOf(
  step: Exclude<JournalStep, { do: 'sleep' | 'reportCost' | 'returnNotes' | 'restricted' }>,
  place: Place,
): Promise<unknown> {
  const { context } = place;
  switch (step.do) {
    case 'step': {
      const { name, key, cost, steps, outageMs, role, type } = step;
      const retry =
        outageMs === undefined
          ? undefined
          : { maxAttempts: 2, backoffMs: 1, outageMs: outageMs || OUTAGE_RETRY.outageMs };
      return context.step(name, (running) => handle(steps, { ...place, ...running }), {
        key,
        cost,
        retry,
        result: type && TYPES[type],
        [ROLE]: role,
      });
    }
    case 'inEndedStep': {
      let leftover = (): Promise<unknown> => handle(step.steps, place);
      await context.step('ended', () => {
        leftover = AsyncLocalStorage.bind(leftover);
      });
      return leftover().catch((error: unknown) => {
        if (error instanceof HubError && error.code === 'precondition') return error.code;
        throw error;
      });
    }
    case 'parallel': {
      const outcomes = await Promise.allSettled(step.branches.map((branch) => handle(branch, place)));
      return outcomes.map((outcome) => {
        if (outcome.status === 'rejected') throw outcome.reason;
        return outcome.value ?? null;
      });
    }
    case 'compensate':
      return handle(step.steps, place).catch(async (error: unknown) => {
        if (error instanceof StepError) await handle(step.undo, place);
        throw error;
      });
    case 'try':
      return handle(step.steps, place).catch((error: unknown) => {
        if (error instanceof StepError) return { step: error.step, message: error.message };
        if (error instanceof AnswerTimeout) return 'timeout';
        throw error;
      });
    case 'ask':
      return context.ask(step.text, {
        answer: step.boolean ? z.boolean() : step.type ? TYPES[step.type] : {},
        timeoutMs: step.timeoutMs,
      });
    case 'receive':
      return context.receive(step.name, { timeoutMs: step.timeoutMs });
    case 'noteKey':
      return place.idempotencyKey;
  }
}

function answerer(agent: string, answers: Readonly<Record<string, ContentSpec>> | undefined) {
  if (answers === undefined) return undefined;
  return ({ content }: QuestionEvent): Payload => {
    write({ event: `${agent}: ${content.text()}` });
    const answer = answers[content.text()];
    if (answer === undefined) throw new QuotaError('no answer');
    return payloadOf(answer);
  };
}

async function request(
  hub: Hub,
  agent: string,
  task: TaskSpec,
  answers?: Readonly<Record<string, ContentSpec>>,
): Promise<TaskEnd> {
  const progress: string[] = [];
  const onProgress = ({ message }: { message: string }): void => {
    progress.push(message);
    write({ event: `${agent}: ${message}` });
  };
  const options = { onProgress, onQuestion: answerer(agent, answers), timeoutMs: timeouts.get(agent) };
  const result = await hub.request(inputOf(task), options).catch((error: unknown): TaskResult => {
    if (error instanceof TaskFailedError) return error.result;
    throw error;
  });
  const { outcome, executor, attempts, error, payload } = result;
  return { outcome, executor, attempts, error, value: payload.length > 0 ? result.json() : null, progress };
}

function eventOf(event: StreamEvent): EventSummary {
  const { number, kind } = event;
  switch (kind) {
    case 'attempt':
      return { number, kind, attempt: event.attempt };
    case 'output':
      return {
        number,
        kind,
        content: specOf(event.content),
        step: event.step,
        repeated: event.repeated || undefined,
      };
    case 'question':
      return {
        number,
        kind,
        content: specOf(event.content),
        schema: event.schema,
        inputName: event.inputName,
      };
    case 'input':
      return {
        number,
        kind,
        content: specOf(event.content),
        name: event.name,
        timedOut: event.timedOut || undefined,
      };
    case 'earlyInput':
      return { number, kind, content: specOf(event.content), name: event.name };
    case 'step':
      return { number, kind, name: event.name, state: event.state };
    case 'subtaskQuestion':
      return { number, kind, content: specOf(event.content), mailbox: event.subtask.mailbox };
    case 'end': {
      const { result, incomplete } = event;
      return {
        number,
        kind,
        outcome: result.outcome,
        error: result.error,
        value: result.json() ?? null,
        incomplete,
      };
    }
    default:
      return { number, kind };
  }
}

function stepOf({ id, kind, name, state, cost, result }: TaskStep): StepSummary {
  return { id, kind, name, state, cost: cost ?? null, result: result ? specOf(result) : null };
}

async function read(stream: TaskStream, agent: string, limit = Infinity): Promise<StreamSummary> {
  const events: EventSummary[] = [];
  for await (const event of stream) {
    write({ event: `${agent}: event ${event.number}` });
    if (events.push(eventOf(event)) >= limit) break;
  }
  return { events, text: stream.text };
}

function recordOf({ task, result }: TaskRecord): RecordSummary {
  const { outcome, executor, attempts } = result;
  return { id: task.id, outcome, executor, attempts, value: result.json() ?? null };
}

function erasureSummaryOf(erasure: Erasure): ErasureSummary {
  const { id, selects, dryRun, state, tasks, unfinished, deletedAtMs } = erasure;
  return { id, selects, dryRun, state, tasks, unfinished, isDeleted: deletedAtMs !== undefined };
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
      const { mailbox, concurrency, onChange, checksInput } = args;
      const worker = await hub.work(
        mailbox,
        (task, context) => handle(task.json<Step[]>()!, { hub, agent, context }),
        {
          steps: { retry: args.retry },
          concurrency,
          onChange,
          ...(checksInput && { input: z.unknown().refine(() => !openGates.has(mailbox), 'is taken') }),
        },
      );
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
      return request(hub, agent, args.task, args.answers);
    case 'stream':
      return read(hub.stream(inputOf(args.task)), agent);
    case 'events':
      return read(hub.events(args, { after: args.after }), agent, args.limit);
    case 'answer': {
      const options = {
        id: args.inputId,
        question: args.question,
        name: args.name,
        onBehalfOf: args.onBehalfOf,
      };
      return (await hub.answer(args, payloadOf(args.content), options)).duplicate;
    }
    case 'wake':
      return hub.wake(args);
    case 'steps':
      return (await hub.steps(args)).map(stepOf);
    case 'getQuestion': {
      const question = (await hub.getTask(args))?.question;
      return question && { number: question.number, content: specOf(question.content!) };
    }
    case 'getRecord': {
      const record = (await hub.getTask({ ...args, includeHistory: true }))?.record;
      return record && recordOf(record);
    }
    case 'search':
      return Array.fromAsync(hub.search(args), recordOf);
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
    case 'erase':
      return erasureSummaryOf(await hub.erase(args.selector, { dryRun: args.dryRun, until: args.until }));
    case 'waitForErasure':
      return erasureSummaryOf(await hub.waitForErasure(args.id));
    case 'getErasure': {
      const erasure = await hub.getErasure(args.id);
      return erasure && erasureSummaryOf(erasure);
    }
    case 'listErasures':
      return (await hub.listErasures()).map(erasureSummaryOf);
    case 'listAgents': {
      const { agents } = await hub.call(Admin.method.listAgents, { pageSize: 1_000 });
      return agents.filter(({ mailbox }) => mailbox === args.mailbox).map((view) => view.agent);
    }
    case 'openGate':
      openGates.add(args.name);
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
