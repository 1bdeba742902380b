/** An agent of Vercel's AI SDK has the right outcome, or its task does not succeed. */
import { EventEmitter } from 'node:events';
import { setImmediate } from 'node:timers/promises';
import { describe, expect, jest, test } from '@jest/globals';
import { APICallError, generateText, isStepCount, streamText } from 'ai';
import { z } from 'zod';
import { durable, toolStep } from '../../../src/client/ai-sdk/index.ts';
import { RetryLater } from '../../../src/client/index.ts';
import { prompt, toolOf } from '../../support/frameworks/ai-sdk/helpers.ts';
import { call, scriptedModel } from '../../support/frameworks/scripted-model.ts';
import { until } from '../../support/inbox.ts';
import { CONTINUE, fail, Scene, success } from '../client/replay/fixture.ts';

const scene = new Scene();
const DEFAULTS = { prompt, stopWhen: isStepCount(9), maxRetries: 0, onError() {} };

const agent = (context, settings, options?) =>
  generateText(durable(context, { ...DEFAULTS, ...settings }, options));
const acting = (execute, settings = {}) => ({
  model: scriptedModel([call('act')], ['Done.']),
  tools: { act: toolOf(execute, settings) },
});
const failOnce = () => scene.runs === 1 && fail();
/** The result comes from the journal. */
const replayed = (handler) => async (context) => [await handler(context), failOnce()][0];
const failure = (pattern: RegExp) => ({ outcome: 'failed', error: expect.stringMatching(pattern) });

/** Why the task is held, or else the state in which it has ended. */
async function holdReason(): Promise<string> {
  const read = () => scene.hub.getTask({ ...scene.task, includeHistory: true });
  await until(async () => {
    const { hold, state } = await read();
    return hold !== undefined || ['succeeded', 'failed', 'dead'].includes(state);
  });
  const { hold, state, replayWarnings } = await read();
  return hold ? replayWarnings.map(({ message }) => message).join() : state;
}

class Pool extends EventEmitter {
  queries = 0;
}
class Api {
  calls = 0;
  async fetch() {
    return setImmediate(++this.calls);
  }
}
class Orders {
  queries = 0;
  pool = new Pool();
}
class Cache {
  entries = new Map();
  get(key) {
    return this.entries.get(key);
  }
  set(key, value) {
    this.entries.set(key, value);
  }
}
class Cart {
  items = [];
  add(item) {
    this.items.push(item);
  }
}

describe('a run with another input than its record', () => {
  /** The model fails once for Bob. The next attempt leaves Ann out, because her reply was sent. */
  function replying(inputOf, optionsOf = (_name) => ({})) {
    const sent = {};
    const handler = async (context) => {
      for (const name of ['Ann', 'Bob'].filter((one) => !(one in sent))) {
        const model = scriptedModel(() => [(name === 'Bob' && failOnce()) || `Dear ${name}`]);
        const { text } = await agent(context, { model, ...inputOf(name) }, optionsOf(name));
        await context.step('send', () => (sent[name] = text), { key: name });
      }
    };
    return { sent, handler };
  }

  test.each([
    ['prompt', (name) => ({ prompt: name })],
    ['context', (name) => ({ runtimeContext: { name, api: new Api() } })],
  ])("is held, so Bob does not get Ann's reply: %s", async (_what, inputOf) => {
    const { sent, handler } = replying(inputOf);
    await scene.start(handler);
    expect(await holdReason()).toMatch(/has another prompt or context than its record.*its own key/);
    expect(sent).toEqual({ Ann: 'Dear Ann' });
  });

  test.each([
    ['in its model', () => {}],
    ['before its first call', failOnce],
  ])('continues with the remaining keys after an error %s', async (_where, beforeBob) => {
    const inputOf = (name) => (name === 'Bob' && beforeBob(), { prompt: name });
    const { sent, handler } = replying(inputOf, (key) => ({ key }));
    await scene.start(handler);
    expect([await holdReason(), sent]).toEqual(['succeeded', { Ann: 'Dear Ann', Bob: 'Dear Bob' }]);
  });

  const changing = (options?) =>
    replayed(async (context) => {
      const settings = { model: scriptedModel([`Run ${scene.runs}`]), prompt: `Order ${scene.runs}` };
      return (await agent(context, settings, options)).text;
    });

  test('gets the record of its key', async () => {
    expect(await scene.run(changing({ key: 'order' }))).toMatchObject(success('Run 1'));
  });

  test('gets the record with onChange: continue', async () => {
    expect(await scene.run(changing(), CONTINUE)).toMatchObject({ value: 'Run 1', warnings: ['changed'] });
  });

  test.each([
    ['prompts', (name) => ({ prompt: name })],
    ['contexts', (name) => ({ runtimeContext: { name } })],
  ])('leaves that record to a concurrent run that starts later: %s', async (_what, inputOf) => {
    const ending = await scene.run(async (context) => {
      const greet = async (name) => {
        const model = scriptedModel([`${name} ${scene.runs}`]);
        return (await agent(context, { model, ...inputOf(name) })).text;
      };
      if (scene.runs === 1) return greet('Ann').then(() => fail());
      return Promise.all([greet('Bob'), setImmediate('Ann').then(greet)]);
    });
    expect(ending).toMatchObject(success(['Bob 2', 'Ann 1']));
  });

  test("gets the record of a step's timeout, which has no hashes", async () => {
    const model = scriptedModel([() => new Promise(() => {})]);
    const handler = (context) =>
      agent(context, { model }, { output: 'text' }).catch(() => context.step('excuse', () => 'Sorry.'));
    const steps = { timeoutMs: 200, retry: false };
    expect(await scene.run(replayed(handler), { steps })).toMatchObject(success('Sorry.'));
  });
});

describe('a tool that changes undeclared state', () => {
  const UNDECLARED = /tool:act has changed the field "cart".*state: \["cart"\]/;

  test.each([
    ['a list', () => [], (cart) => cart.push('tea')],
    ['a map', () => new Map(), (cart) => cart.set('tea', 1)],
    ['an instance', () => new Cart(), (cart) => cart.add('tea')],
    ['a list, and throws', () => [], (cart) => cart.push('tea') && fail()],
    [
      'a list in an inner step, and waits',
      () => [],
      async (cart) => {
        await toolStep().context.step('add', () => cart.push('tea'));
        await toolStep().context.sleep(1_500);
      },
    ],
  ])('fails the first run, although the handler catches the error: %s', async (_what, create, change) => {
    const ending = await scene.run((context) => {
      const settings = acting((_input, options) => change(options.context.cart));
      const toolsContext = { act: { cart: create(), api: new Api() } };
      return agent(context, { ...settings, toolsContext }).catch(() => 'Sorry.');
    });
    expect([ending, scene.runs]).toMatchObject([failure(UNDECLARED), 1]);
  });

  test('orders no empty cart, and runs again with its key once the field is declared', async () => {
    const [orders, keys] = [[], []];
    const options = { state: undefined };
    await scene.start(async (context) => {
      const shared = { cart: [] };
      const tools = {
        act: toolOf(() => keys.push(toolStep().idempotencyKey) && shared.cart.push('tea')),
        order: toolOf(() => orders.push([...shared.cart]), { needsApproval: true }),
      };
      const model = scriptedModel([call('act')], [call('order')], ['Done.']);
      return (await agent(context, { model, tools, runtimeContext: shared }, options)).text;
    });
    await until(async () => ['dead', 'suspended'].includes((await scene.hub.getTask(scene.task)).state));
    expect((await scene.hub.getTask(scene.task)).state).toBe('dead');
    options.state = ['cart'];
    const [ending] = await Promise.all([scene.replay(true), scene.answer(true)]);
    expect([ending.value, orders, keys]).toEqual(['Done.', [['tea']], [keys[0], keys[0]]]);
  });
});

describe.each([
  ['a pool', () => ({ pool: new Pool() }), ({ pool }) => pool.queries++],
  ['a client', () => ({ api: new Api() }), ({ api }) => api.fetch()],
  ['a client as the whole context', () => new Api(), (api) => api.fetch()],
  ['an object with a pool', () => ({ orders: new Orders() }), ({ orders }) => orders.queries++],
  ['a cache', () => ({ cache: new Cache() }), ({ cache }) => cache.set(cache.entries.size, 1)],
  ['a late connection', () => ({ db: null }), (shared) => void (shared.db ??= new Pool())],
  ['a list of connections', () => ({ idle: [] }), ({ idle }) => idle.push(new Pool())],
  ['a map of requests', () => ({ open: new Map() }), ({ open }) => void open.set(open.size, setImmediate())],
  ['a plain cache', () => ({ seen: new Map() }), ({ seen }) => void seen.set(seen.size, 1), { state: false }],
])('%s in a context', (_what, create, use, ...[options]) => {
  test.each([
    ['unchanged', () => 'Help.'],
    ...(options ? [] : [['with new instructions', () => `Version ${scene.runs}`]]),
  ])('stops no agent that is %s', async (_edit, instructions) => {
    const shared = create();
    const execute = jest.fn(() => use(shared));
    const handler = async (context) => {
      const settings = { ...acting(execute), instructions: instructions(), toolsContext: { act: shared } };
      return (await agent(context, settings, options)).text;
    };
    expect(await scene.run(replayed(handler))).toMatchObject(success('Done.'));
    expect(execute).toHaveBeenCalledTimes(1);
  });
});

describe("a tool's output", () => {
  class Price {
    #euros = 5;
    currency = 'EUR';
    get euros() {
      return this.#euros;
    }
  }
  class Account {
    euros = 5;
    toJSON() {
      return { name: 'Ann' };
    }
  }

  test.each([
    ['euros', new Price()],
    ['euros', new Account()],
    ['message', new Error('declined')],
  ])('fails the first run that reads its lost field %s (%#)', async (field, output) => {
    const ending = await scene.run((context) =>
      agent(
        context,
        acting(() => output),
      )
        .then(({ toolResults }) => [toolResults[0].output[field]])
        .catch(() => 0),
    );
    const lost = new RegExp(`the field "${field}" of the output of tool:act is not stored`);
    expect([ending, scene.runs]).toMatchObject([failure(lost), 1]);
  });

  test('may have fields that nothing reads', async () => {
    const settings = acting(() => new Price());
    const handler = async (context) => (await agent(context, settings)).toolResults[0].output;
    expect(await scene.run(replayed(handler))).toMatchObject(success({ currency: 'EUR' }));
  });
});

describe('every run gets the same', () => {
  class SoldOut extends Error {}
  const errorOf = (error: Error) => async (context) => {
    const { content } = await agent(
      context,
      acting(() => Promise.reject(error)),
    );
    const { error: seen } = content.find(({ type }) => type === 'tool-error');
    return [seen instanceof SoldOut, seen.message, seen.rows?.length];
  };

  test.each([
    ['error of an unlisted class', errorOf(new SoldOut('none left'))],
    ['large error', errorOf(Object.assign(new Error('bad'), { rows: Array(9_000).fill(1) }))],
    [
      'input of a finished tool',
      async (context) => {
        const inputSchema = z.object({ dice: z.number().default(scene.runs) });
        const settings = acting(() => 1, { inputSchema });
        return (await agent(context, settings)).toolCalls[0].input;
      },
    ],
  ])('%s', async (_what, handler) => {
    const seen = [];
    const ending = await scene.run(replayed(async (context) => seen.push(await handler(context))));
    expect([ending, seen[1]]).toMatchObject([success(2), seen[0]]);
  });
});

test('an error fails the task if its changes of state are too large to be stored with it', async () => {
  const ending = await scene.run((context) => {
    const state = { notes: '' };
    return agent(
      context,
      acting(() => (state.notes = '.'.repeat(9_000)) && fail()),
      { state },
    ).then(({ text }) => text);
  });
  expect(ending).toMatchObject(failure(/tool:act and its changes of state are too large/));
});

describe.each([generateText, streamText])('%p with a tool that was', (begin) => {
  const answer = async (settings) => (await begin(settings)).text;

  test('added after durable() fails the first run', async () => {
    const { model, tools } = acting(() => 1);
    const ending = await scene.run((context) =>
      answer({ ...durable(context, { ...DEFAULTS, model }), tools }),
    );
    expect([ending, scene.runs]).toMatchObject([failure(/the tool "act" is no step/), 1]);
  });

  test('wrapped after durable() succeeds', async () => {
    const handler = (context) => {
      const settings = durable(context, { ...DEFAULTS, ...acting(() => 1) });
      const { act } = settings.tools;
      return answer({ ...settings, tools: { act: { ...act, execute: (...args) => act.execute(...args) } } });
    };
    expect(await scene.run(replayed(handler))).toMatchObject(success('Done.'));
  });
});

test('a stream that has timed out continues after its tool was cut off', async () => {
  const ending = await scene.run(async (context) => {
    const abort = new AbortController();
    const settings = acting(async () => {
      await context.step('look', () => 1);
      abort.abort(new DOMException('Too late', 'TimeoutError'));
      await context.ask('Still there?', { answer: z.boolean() });
    });
    const stream = streamText(durable(context, { ...DEFAULTS, ...settings, abortSignal: abort.signal }));
    const text = await stream.text.then(String, () => context.step('excuse', () => 'Sorry.'));
    await context.sleep(1_500);
    return context.step('send', () => text);
  });
  expect([ending, scene.runs]).toMatchObject([success('Sorry.'), 2]);
});

describe('after a passing error', () => {
  const outage = (): never => {
    throw new APICallError({ message: 'overloaded', url: '', requestBodyValues: {}, statusCode: 503 });
  };

  test.each([
    ['the tool', () => ({}), (charge) => failOnce() || charge()],
    ['the model', () => ({ model: scriptedModel(() => [failOnce() || call('act')]) })],
    [
      'a model that is down',
      () => ({ model: scriptedModel(() => [scene.runs === 1 ? outage() : call('act')]) }),
    ],
  ])('of %s, no tool runs after the compensation', async (_what, edit, ...[act = (charge) => charge()]) => {
    const effects = [];
    const ending = await scene.run(async (context) => {
      await context.step('reserve', () => effects.push('reserve'));
      try {
        const settings = { ...acting(() => act(() => effects.push('charge'))), stopWhen: isStepCount(1) };
        const { content } = await agent(context, { ...settings, ...edit() });
        for (const { type, error } of content) if (type === 'tool-error') throw error;
      } catch (error) {
        await context.step('release', () => effects.push('release'));
        throw error;
      }
    });
    expect([ending.outcome, effects]).toEqual(['failed', ['reserve', 'release']]);
  });

  test.each([
    ['RetryLater', () => Promise.reject(new RetryLater(1))],
    ['the outage of an inner agent', (context) => agent(context, { model: scriptedModel(outage) })],
  ])('in a fan-out of tools, each tool has its effect once: %s', async (_what, disturb) => {
    const effects = [];
    const model = scriptedModel(
      ['a', 'b', 'c', 'd'].map((seat) => call('act', { seat }, seat)),
      ['Done.'],
    );
    const ending = await scene.run(async (context) => {
      const settings = acting(async ({ seat }) => {
        if (seat === 'b' && scene.runs === 1) await disturb(context);
        return context.step('book', () => effects.push(seat));
      });
      return (await agent(context, { ...settings, model, toolCallConcurrency: 2 })).text;
    });
    expect([ending, effects.sort()]).toMatchObject([success('Done.'), ['a', 'b', 'c', 'd']]);
  });

  test('in a fan-out of agents, the others go on, and each tool has its effect once', async () => {
    const effects = [];
    const ending = await scene.run(async (context) => {
      const failed = Promise.withResolvers<void>();
      const book = async (name) => {
        const begin = () => (name === 'Ann' ? failOnce() || '' : failed.promise.then(() => ''));
        const model = scriptedModel([begin, call('act')], [name]);
        const run = agent(
          context,
          { ...acting(() => effects.push(name)), model, prompt: name },
          { output: 'text' },
        );
        return (await run.finally(failed.resolve)).text;
      };
      const runs = ['Ann', 'Bob', 'Cy'].map(book);
      await Promise.allSettled(runs);
      return Promise.all(runs);
    });
    expect([ending, effects.sort()]).toMatchObject([success(['Ann', 'Bob', 'Cy']), ['Ann', 'Bob', 'Cy']]);
  });
});
