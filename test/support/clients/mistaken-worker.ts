/** A worker's process whose handlers make mistakes. It prints its log as JSON lines. Arguments: the broker's address, and `outside` for a mistake outside any handler. */
import { EventEmitter, once } from 'node:events';
import { setImmediate, setTimeout as delay } from 'node:timers/promises';
import { inspect } from 'node:util';
import { generateText } from 'ai';
import { MockLanguageModelV4 } from 'ai/test';
import { durable } from '../../../src/client/ai-sdk/index.ts';
import type { TaskContext } from '../../../src/client/index.ts';
import { connect, PermanentError } from '../../../src/client/index.ts';

type Code = (context: TaskContext) => unknown;

/** A call that would succeed, and one that fails. */
interface Row {
  readonly valid: Code;
  readonly failing: Code;
}

const [QUICK, FAILING, UNSERVED] = [{ to: 'type:quick' }, { to: 'type:failing' }, { to: 'type:unserved' }];
const BRIEF = { timeoutMs: 1 };
const HOUR = 3_600_000;
const nothing = (): void => {};
const refuse = (): never => {
  throw new PermanentError('refused');
};

const retriesLate: Code = ({ step }) =>
  step('pay', () => JSON.parse(''), { retry: { maxAttempts: 2, backoffMs: HOUR, maxBackoffMs: HOUR } });

const CALLS: Record<string, Row> = {
  step: { valid: (c) => c.step('work', nothing), failing: (c) => c.step('work', refuse) },
  ask: {
    valid: (c) => c.ask('Ok?', { answer: {}, ...BRIEF }),
    failing: (c) => c.ask('Ok?', { answer: {}, ...BRIEF }),
  },
  receive: { valid: (c) => c.receive('note', BRIEF), failing: (c) => c.receive('note', BRIEF) },
  sleep: { valid: (c) => c.sleep(1), failing: (c) => c.sleep(NaN) },
  takeInputs: { valid: (c) => c.takeInputs('note'), failing: (c) => c.takeInputs('') },
  request: { valid: (c) => c.request(UNSERVED), failing: (c) => c.request(FAILING) },
  publish: { valid: (c) => c.publish(UNSERVED), failing: (c) => c.publish({ ...QUICK, priority: NaN }) },
  cleanup: { valid: (c) => c.cleanup(QUICK), failing: (c) => c.cleanup({ ...QUICK, priority: NaN }) },
  emit: { valid: (c) => c.emit('text'), failing: (c) => c.emit(nothing) },
  save: { valid: (c) => c.save('state'), failing: (c) => c.save(nothing) },
  suspend: { valid: (c) => c.inputs.length > 0 || c.suspend('Ok?'), failing: (c) => c.suspend(nothing) },
  progress: { valid: (c) => c.progress(1), failing: (c) => c.progress(1, '', nothing) },
  extend: { valid: (c) => c.extend(HOUR), failing: (c) => c.extend(NaN) },
  reportCost: { valid: (c) => c.reportCost(1), failing: (c) => c.reportCost(-1) },
};

/** Its events are the ids of tasks that have ended. */
const ended = new EventEmitter<Record<string, [TaskContext]>>();
const contexts = new Map<string, TaskContext>();

const MISUSES: Record<string, (row: Row, context: TaskContext, id: string) => unknown> = {
  'not awaited': ({ valid }, context) => void valid(context),
  'in forEach': ({ valid }, context) =>
    // oxlint-disable-next-line typescript/no-misused-promises
    [1].forEach(async () => {
      await valid(context);
      await valid(context);
    }),
  'awaited late': async ({ failing }, context) => {
    const result = (async () => await failing(context))();
    await untilSettled(result);
    await result.catch(nothing);
  },
  'failing in a function': ({ failing }, context) => untilSettled((async () => await failing(context))()),
  'failing in a listener': async ({ failing }, context) => {
    let result: unknown;
    setTimeout(() => (result = failing(context)));
    await delay(1);
    await untilSettled(result);
  },
  'after the return': ({ valid }, context, id) => void ended.once(id, () => void valid(context)),
  'in another task': (_row, context, id) => void contexts.set(id, context),
};

const model = (doGenerate: () => never) => new MockLanguageModelV4({ doGenerate });

const PROGRAMS: Record<string, Code> = {
  'two requests in turn': async ({ request }) => {
    const [first, second] = [request(QUICK), request(FAILING)];
    await untilSettled(second);
    await first;
    await second.catch(nothing);
  },
  'two steps in turn, around a suspension': async ({ step, ask }) => {
    const early = step('early', refuse);
    await untilSettled(early);
    await ask('Ok?', { answer: {} });
    await early.catch(nothing);
  },
  'a failure that ends the first attempt': async ({ step, attempt }) => {
    const early = (async () => await step('early', () => attempt > 1 || JSON.parse(''), { retry: false }))();
    await untilSettled(early);
    await early;
  },
  'a request beside an error': async ({ request, attempt }) => {
    const result = request(attempt > 1 ? QUICK : UNSERVED);
    if (attempt === 1) throw new Error('unavailable');
    await result;
  },
  'a race of requests': ({ request }) => Promise.race([request(QUICK), request(UNSERVED)]),
  'a race of functions': ({ request, step }) =>
    Promise.race([
      step('quick', nothing),
      step('slow', () => delay(50)).then(() => step('next', nothing)),
      (async () => await request(UNSERVED))(),
    ]),
  'a race with waits': ({ step, sleep, receive }) =>
    Promise.race([step('work', nothing), sleep(HOUR), receive('note')]),
  'Promise.all with caught failures': ({ step, request }) =>
    Promise.all([step('a', refuse), step('b', refuse), request(FAILING)]).catch(nothing),
  'a cancelled question': ({ ask }) => {
    const controller = new AbortController();
    void ask('Ok?', { answer: {}, signal: controller.signal });
    controller.abort();
  },
  'a call that the loser of a race has started early': ({ step, sleep, receive }) => {
    const loser = async (): Promise<unknown> => {
      const note = receive('note');
      await sleep(HOUR);
      return note;
    };
    return Promise.race([loser(), step('work', nothing)]);
  },
  'a detached child': ({ publish }) => publish(UNSERVED, { detached: true }),
  'a child that has ended': async ({ publish }) => {
    const { id, mailbox } = await publish({ ...QUICK, retain: true });
    await Array.fromAsync(hub.events({ id, mailbox }));
  },
  'a child that is requested afterwards': async ({ publish, request, step }) => {
    await publish({ ...UNSERVED, keepResult: true }, { key: 'child' });
    await Promise.race([request(UNSERVED, { key: 'child' }), step('work', nothing)]);
  },
  'a published child': ({ publish }) => publish(UNSERVED),
  'a last step that fails': ({ step }) => void step('mail', () => delay(20).then(refuse)),
  'a question in a step before a suspension': async ({ step, ask }) => {
    await step('check', () => void ask('Sure?', { answer: {} }));
    await ask('Ok?', { answer: {} });
  },
  'ten steps that fail': ({ step }) => [...'0123456789'].forEach((name) => void step(name, refuse)),
  'Promise.any without await': ({ step }) => untilSettled(Promise.any([step('a', refuse)])),
  'an agent that fails': (context) =>
    untilSettled(generateText(durable(context, { model: model(refuse), prompt: 'Hello' }))),
  'an agent that starts late': (context) =>
    void generateText(durable(context, { model: model(refuse), prompt: 'Hello' })),
  'catching a late emit and save': ({ emit, save }) =>
    void ended.once('catching a late emit and save', () => {
      for (const write of [emit, save])
        try {
          void write('late');
        } catch {
          // A program would stop its timer here.
        }
    }),
  'a step in its retry delay': (context) => void retriesLate(context),
  'a function with a step in its retry delay': (context) => void (async () => await retriesLate(context))(),
  'an inner step in its retry delay': (context) => context.step('outer', () => void retriesLate(context)),
  'a race with a retry delay': (context) => Promise.race([retriesLate(context), context.sleep(20)]),
  'a wrapped failure': ({ step }) => untilSettled(wrapping(wrapping(step('a', refuse)))),
  'a wrapped suspension': async ({ ask }) => {
    const [first, second] = [wrapping(ask('One?', { answer: {} })), wrapping(ask('Two?', { answer: {} }))];
    await second;
    await first;
  },
  'a caught failure before an open request': async ({ request }) => {
    const [first, second] = [request(FAILING), request(UNSERVED)];
    await first.then(() => second).catch(nothing);
  },
  'a caught failure before another failure': async ({ request, step }) => {
    const [first, second] = [step('a', refuse), request(FAILING)];
    await untilSettled(first);
    await untilSettled(second);
    await first.then(() => second).catch(nothing);
  },
  'a cancelled request with a callback': async ({ request }) => {
    const controller = new AbortController();
    const result = request(UNSERVED, { signal: controller.signal }).then(nothing);
    controller.abort();
    await untilSettled(result);
  },
  'a request after a caught failure': async ({ request }) => {
    await request(FAILING).catch(nothing);
    void request(UNSERVED);
  },
  'a request of the hub': async () => {
    const result = hub.request(FAILING);
    await untilSettled(result);
    await result.catch(nothing);
  },
  'an error of the program': () => void Promise.reject(new Error('a bug of the program')),
};

async function wrapping(promise: Promise<unknown>): Promise<void> {
  try {
    await promise;
  } catch (error) {
    throw new Error('wrapped', { cause: error });
  }
}

/** Does not count as a use of the promise. */
async function untilSettled(promise: unknown): Promise<void> {
  while (inspect(promise).includes('<pending>')) await delay(5);
  await setImmediate();
}

/** The functions of a context are its getters that return one. */
function callsOf(context: TaskContext): string[] {
  return Object.entries(Object.getOwnPropertyDescriptors(Object.getPrototypeOf(context)))
    .filter(([name, descriptor]) => 'get' in descriptor && typeof Reflect.get(context, name) === 'function')
    .map(([name]) => name);
}

const print = (fields: object, message: string): void => console.log(JSON.stringify({ ...fields, message }));
const logger = { debug: nothing, info: nothing, warn: print, error: print };
const hub = await connect({ address: process.argv[2], env: {}, logger });
await hub.work(QUICK.to, nothing);
await hub.work(FAILING.to, refuse);
await hub.work('type:calls', (_task, context) => callsOf(context));
await hub.work('type:mistaken', async ({ id }, context) => {
  const [call = '', misuse] = id.split(': ');
  await (misuse ? MISUSES[misuse]!(CALLS[call]!, context, id) : PROGRAMS[id]!(context));
});
// Follows each task of the table. Its result is the error of a call with the context of that task.
await hub.work('type:afterwards', async (task, context) => {
  const id = task.text();
  setTimeout(() => ended.emit(id, context));
  await delay(1);
  let message = '';
  try {
    if (contexts.has(id)) await CALLS[id.split(': ')[0]!]!.valid(contexts.get(id)!);
  } catch (error) {
    ({ message } = error as Error);
  }
  await setImmediate();
  await setImmediate();
  print({ task: id }, 'end');
  return message;
});
if (process.argv[3] === 'outside') void hub.request(FAILING);
await once(process.stdin.resume(), 'end');
process.exit();
