/** Programs whose hub comes from one copy of the SDK, and whose other imports come from a second one. They run minified. */
import { randomUUID } from 'node:crypto';
import { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Handler, Hub } from '../../../src/client/index.ts';
import { SDK_VERSION } from '../../../src/client/base/version.ts';
import type { MockProvider } from '../frameworks/ai-sdk/provider.ts';
import { turns, use } from '../frameworks/ai-sdk/provider.ts';
import type * as Copy from './copy.ts';

interface App {
  readonly hub: Hub;
  /** The copy that has created the hub. */
  readonly owner: typeof Copy;
  readonly guest: typeof Copy;
  readonly provider: MockProvider;
}

interface Scenario {
  readonly run: (app: App) => Promise<unknown>;
  readonly outcome: unknown;
}

async function serve(hub: Hub, handler: Handler): Promise<string> {
  const to = `type:${randomUUID()}`;
  await hub.work(to, handler);
  return to;
}

/** Runs a task with two attempts, and approves its questions. */
async function runTask(hub: Hub, handler: Handler) {
  const stream = hub.stream({ to: await serve(hub, handler), maxAttempts: 2, backoffMs: 1 });
  let result;
  for await (const event of stream) {
    if (event.kind === 'question') await hub.answer(stream, true);
    if (event.kind === 'end') ({ result } = event);
  }
  const task = await hub.getTask({ mailbox: stream.mailbox, id: stream.id, includeHistory: true });
  return {
    result: result.outcome === 'succeeded' ? result.json() : result.error,
    text: stream.text,
    warnings: task.replayWarnings.map(({ message }) => message),
  };
}

/** Fails the first attempt at its end, so that the result comes from the journal. */
const replay = (hub: Hub, handler: Handler) =>
  runTask(hub, async (task, context) => {
    const result = await handler(task, context);
    if (context.attempt === 1) throw new Error('crash');
    return result;
  });

const toolOf = ({ ai }: typeof Copy, execute, settings = {}) =>
  ai.tool({ inputSchema: ai.jsonSchema({ type: 'object' }), execute, ...settings });

const agentOf = ({ guest, provider }: App, settings = {}) => ({
  model: provider.model(),
  prompt: 'Hello',
  maxRetries: 0,
  stopWhen: guest.ai.isStepCount(9),
  ...settings,
});

const quiet = (result: unknown, text = '') => ({ result, text, warnings: [] });

export const SCENARIOS: Record<string, Scenario> = {
  'errors keep their meaning': {
    async run({ hub, guest }) {
      let runs = 0;
      const to = await serve(hub, () => {
        throw ++runs < 3 ? new guest.RetryLater(1) : new guest.PermanentError('no such order');
      });
      const error = await hub.request({ to, maxAttempts: 2, backoffMs: 1 }).catch((error) => error);
      const classes = [guest.TaskFailedError, guest.HubError, guest.StepError];
      return [runs, error.result.error, classes.map((type) => error instanceof type)];
    },
    outcome: [3, 'no such order', [true, true, false]],
  },
  'steps store the released names of errors': {
    run: ({ hub, guest }) =>
      replay(hub, async (_task, { step, request }) => {
        const failing = await serve(hub, () => Promise.reject(new guest.PermanentError('no')));
        const bodies = [
          () => Promise.reject(new guest.HubError('not_found', 'gone')),
          () => Promise.reject(new guest.PermanentError('no')),
          () => request({ to: failing }),
          () => AbortSignal.abort().throwIfAborted(),
        ];
        const types = [];
        for (const body of bodies)
          await step('fail', body, { retry: false }).catch((error) =>
            types.push(error instanceof guest.StepError && error.type),
          );
        return types;
      }),
    outcome: quiet(['HubError', 'PermanentError', 'TaskFailedError', 'AbortError']),
  },
  'concurrent steps keep their scopes across timers, streams and a suspension': {
    async run({ hub, guest }) {
      const effects = [];
      let runs = 0;
      const { result, warnings } = await runTask(hub, async (_task, context) => {
        runs++;
        const branch = (name: string, ms: number) =>
          context.step(name, async () => {
            await sleep(ms);
            for await (const part of ReadableStream.from(Readable.from([name])))
              await context.step('inner', () => effects.push(part));
            return context.step('inner', () => name);
          });
        const names = await Promise.all([branch('a', 20), branch('b', 1)]);
        const question = context.ask('Go on?', { answer: {} });
        const answer = await question;
        const late = await context.receive('more', { timeoutMs: 1 }).catch((error) => error);
        return [names, answer, guest.senderOf(question).atMs > 0, late instanceof guest.AnswerTimeout];
      });
      return { result, warnings, effects: effects.sort(), wasSuspended: runs > 1 };
    },
    outcome: {
      result: [['a', 'b'], true, true, true],
      warnings: [],
      effects: ['a', 'b'],
      wasSuspended: true,
    },
  },
  'uploads, tasks, results and contents pass between the copies': {
    async run({ hub, guest }) {
      const other = await guest.connect({ address: process.argv[2], env: {}, logger: false });
      try {
        const shout = await serve(other, async (task) =>
          guest.upload(Buffer.from((await text(task.open())).toUpperCase())),
        );
        const relay = await serve(hub, (task) =>
          other.request({ to: shout, payload: guest.upload(task.open()) }),
        );
        const relayed = await hub.request({
          to: relay,
          payload: guest.upload(Readable.from([Buffer.from('tea')])),
        });
        const source = other.stream({ to: await serve(other, (_task, { emit }) => emit('chunk')) });
        const { content } = (await Array.fromAsync(source)).find(({ kind }) => kind === 'output');
        const copied = await runTask(hub, (_task, { emit }) => emit(content).then(() => 1));
        return [await text(relayed.open()), copied.text, hub instanceof other.constructor];
      } finally {
        await other.close({ graceMs: 0 });
      }
    },
    outcome: ['TEA', 'chunk', true],
  },
  'an agent streams, asks for an approval, and runs its tool once': {
    async run(app) {
      const { hub, owner, guest, provider } = app;
      provider.reset(turns({ text: 'First. ', ...use('pay') }));
      let payments = 0;
      const pay = () => owner.toolStep().context.step('charge', () => `payment ${++payments}`);
      const tools = { pay: toolOf(guest, pay, { needsApproval: true }) };
      const outcome = await replay(hub, async (_task, context) => {
        await guest.ai
          .streamText(guest.durable(context, agentOf(app, { tools }), { state: false, output: 'text' }))
          .consumeStream();
        return owner.approvals(context).map(({ tool, approved }) => [tool, approved]);
      });
      return [outcome, payments, provider.requests.length];
    },
    outcome: [quiet([['pay', true]], 'First. payment 1'), 1, 2],
  },
  'agents of both copies get their own steps in one handler': {
    run(app) {
      app.provider.reset(({ repeats }) => `reply ${repeats};`);
      return replay(app.hub, async (_task, context) => {
        const texts = [];
        for (const { ai, durable } of [app.owner, app.guest])
          texts.push((await ai.generateText(durable(context, agentOf(app), { output: 'text' }))).text);
        return texts;
      });
    },
    outcome: quiet(['reply 0;', 'reply 1;'], 'reply 0;reply 1;'),
  },
  'a middleware of the other copy of ai guards the output': {
    run(app) {
      app.provider.reset(turns('secret'));
      const wrapGenerate = async ({ doGenerate }) => ({
        ...(await doGenerate()),
        content: [{ type: 'text', text: 'redacted' }],
      });
      const model = app.owner.ai.wrapLanguageModel({
        model: app.provider.model(),
        middleware: { wrapGenerate },
      });
      return runTask(app.hub, async (_task, context) => [
        (
          await app.guest.ai.generateText(
            app.guest.durable(context, agentOf(app, { model }), { output: 'text' }),
          )
        ).text,
      ]);
    },
    outcome: quiet(['redacted'], 'redacted'),
  },
  'recorded errors keep their classes in another build': {
    run(app) {
      const { hub, owner, guest, provider } = app;
      provider.reset(turns(...[0, 1, 2].map((index) => use('fail', { index }))));
      return replay(hub, async (_task, context) => {
        const [copy, names] = context.attempt === 1 ? [owner, 'ab'] : [guest, 'ba'];
        const errors = [...names].map((value) =>
          Object.defineProperty(class extends Error {}, 'name', { value }),
        );
        const classes = [...errors, copy.ai.NoSuchToolError];
        const fail = toolOf(copy, ({ index }) => Promise.reject(new classes[index]({ toolName: 'x' })));
        const settings = agentOf(app, { tools: { fail }, stopWhen: copy.ai.isStepCount(3) });
        const { content } = await copy.ai.generateText(copy.durable(context, settings, { errors }));
        return content.flatMap(({ error }) =>
          error ? classes.findIndex((type) => error instanceof type) : [],
        );
      });
    },
    outcome: quiet([0, 1, 2]),
  },
  'declared state with minified names is restored without a warning': {
    run(app) {
      const { hub, guest, provider } = app;
      provider.reset(turns(use('add'), 'Done'));
      return replay(hub, async (_task, context) => {
        const basket = [];
        const tools = { add: toolOf(guest, () => basket.push('tea')) };
        await guest.ai.generateText(
          guest.durable(context, agentOf(app, { tools }), { state: { basket }, output: 'text' }),
        );
        return basket;
      });
    },
    outcome: quiet(['tea'], 'Done'),
  },
};

/** For a guest of another version. */
export const MIXED_VERSIONS: Record<string, Scenario> = {
  'an adapter refuses the context of another version': {
    run: (app) => runTask(app.hub, (_task, context) => app.guest.durable(context, agentOf(app))),
    outcome: quiet(
      `HubError: context comes from version ${SDK_VERSION} of the SDK, but this adapter has version 99.0.0; install only one version`,
    ),
  },
  'errors keep their meaning': SCENARIOS['errors keep their meaning'],
};
