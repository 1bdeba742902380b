/** Schemas of Vercel's AI SDK that decide differently in a replay. */
import { setTimeout as pause } from 'node:timers/promises';
import { describe, expect, test } from '@jest/globals';
import { generateText, hasToolCall, isStepCount, Output, streamText, tool } from 'ai';
import { z } from 'zod';
import { durable, toolStep } from '../../../src/client/ai-sdk/index.ts';
import { PermanentError, RetryLater } from '../../../src/client/index.ts';
import { startHarness } from '../../../src/client/testing/index.ts';
import { replayFromStep } from '../../support/clients/step-replay.ts';
import { prompt, toolOf, withApprovals } from '../../support/frameworks/ai-sdk/helpers.ts';
import { call, scriptedModel } from '../../support/frameworks/scripted-model.ts';
import { casesOf } from '../../support/full-form.ts';
import { until } from '../../support/inbox.ts';
import { fail, Scene, success } from '../client/replay/fixture.ts';

const scene = new Scene();
const INVALID = /^the recorded response of step\("model"\) is no longer valid, although an earlier run/;

const failOnce = () => scene.runs === 1 && fail();
const info = () => scene.hub.getTask({ ...scene.task, includeHistory: true });

/** The messages of the task's warnings, once the task is held or has ended. */
async function settled() {
  await until(async () => {
    const { hold, state } = await info();
    return hold !== undefined || ['succeeded', 'failed', 'dead'].includes(state);
  });
  const { hold, state, replayWarnings } = await info();
  return { state: hold ? 'held' : state, warnings: replayWarnings.map(({ message }) => message) };
}
const HELD = { state: 'held', warnings: [expect.stringMatching(INVALID)] };

const CALLS = casesOf(Object.entries({ generateText, streamText }), ([name]) => name === 'streamText');

describe.each(CALLS)('%s', (_name, begin) => {
  const agent = async (context, settings) =>
    begin(durable(context, { prompt, stopWhen: isStepCount(9), onError() {}, ...settings }));

  describe('an output', () => {
    /** Each request gets the next of the hours. */
    function planner(isFree: (hour: number) => boolean, shape = {}) {
      const hours = [9, 10, 11];
      const model = scriptedModel(() => [JSON.stringify({ hour: hours.shift() })]);
      const output = Output.object({ schema: z.object({ hour: z.number().refine(isFree), ...shape }) });
      const once = async (context) => (await (await agent(context, { model, output })).output).hour;
      return { hours, once, twice: (context) => once(context).catch(() => once(context)) };
    }
    const book = ({ step }, hour) => step('book', () => hour);
    const booking = (plan) => async (context) => {
      const hour = await plan(context);
      await book(context, hour);
      failOnce();
      return hour;
    };

    const PASSED = {
      'a step': ({ once }) => booking(once),
      "a step, in the program's own loop": ({ twice }) => booking(twice),
      'a sleep': (plan) => async (context) => [await plan.once(context), await context.sleep(1_500)][0],
      'a failed step': (plan) => async (context) => {
        const hour = await plan.once(context);
        return context.step('book', () => failOnce() || hour, { retry: false });
      },
      'a step, with a fallback': (plan) => (context) =>
        booking(plan.once)(context).catch((error) => (scene.runs === 1 ? fail(error.message) : 0)),
      'a step, inside a step': (plan) => (context) =>
        context.step('agent', () => booking(plan.once)(context), { retry: false }),
      'a step, beside another agent': (plan) =>
        booking(async (context) => {
          const other = agent(context, { id: 'other', model: scriptedModel(['Hi']) }).then(
            ({ text }) => text,
          );
          return (await Promise.all([plan.twice(context), other]))[0];
        }),
    };

    test.each(Object.keys(PASSED))('that is no longer valid holds the task after %s', async (title) => {
      let isRolledBack = false;
      const plan = planner((hour) => hour > 9 || scene.runs === 1 || isRolledBack);
      const worker = await scene.start(PASSED[title](plan));
      expect(await settled()).toEqual(HELD);
      await worker.close();
      isRolledBack = true;
      await scene.work(PASSED[title](plan));
      expect([await scene.ending(), plan.hours]).toMatchObject([{ value: 9 }, [10, 11]]);
    });

    test('that lacks a new field holds the task, and no tool runs again', async () => {
      let payments = 0;
      await scene.start(async (context) => {
        const schema = z.object(scene.runs > 1 ? { receipt: z.string() } : {});
        const model = scriptedModel([call('pay')], scene.runs > 1 ? [call('pay')] : ['{}'], [
          '{"receipt":""}',
        ]);
        const tools = { pay: toolOf(() => ++payments) };
        const { output } = await agent(context, { model, tools, output: Output.object({ schema }) });
        await book(context, await output);
        failOnce();
      });
      expect([await settled(), payments]).toEqual([HELD, 1]);
    });

    test("that is no longer valid holds the task in a step's next try", async () => {
      const booked = [];
      const plan = planner((hour) => !booked.includes(hour));
      const body = async (context, { attempt }) => {
        const hour = await plan.once(context);
        await context.step('book', () => booked.push(hour));
        return attempt === 1 ? fail() : hour;
      };
      const retry = { maxAttempts: 3, backoffMs: 1 };
      await scene.start((context) => context.step('agent', (step) => body(context, step), { retry }));
      expect([await settled(), plan.hours]).toEqual([HELD, [10, 11]]);
    });

    test.each(['once', 'twice'])('gives a warning with onChange: continue: %s', async (name) => {
      await scene.start(booking(planner((hour) => hour > 9 || scene.runs === 1)[name]), {
        onChange: 'continue',
      });
      expect(await settled()).toEqual({ ...HELD, state: 'succeeded' });
      expect(await scene.warnings()).toEqual(['changed']);
    });

    test('that its schema has changed is reused', async () => {
      const plan = planner(() => scene.runs === 1, { room: z.string().default('A') });
      expect(await scene.run(booking(plan.once))).toMatchObject(success(9));
    });

    test('that was rejected stays rejected', async () => {
      const plan = planner((hour) => hour > 9 || scene.runs > 1);
      expect(await scene.run(booking(plan.twice))).toMatchObject(success(10));
    });

    const NEVER_VALID = {
      "the program's own loop": ({ twice }) => booking(twice),
      'a fallback to a step': (plan) =>
        booking((context) => plan.once(context).catch(() => context.step('usual', () => 10))),
      'a fallback that fails once': (plan) => async (context) => {
        const usual = () => context.step('usual', () => failOnce() || 10, { retry: false });
        const hour = await plan.once(context).catch(usual);
        await context.sleep(1_500);
        return book(context, hour);
      },
      'a sleep before the next attempt': (plan) => (context) =>
        plan.once(context).catch((error: Error) => context.sleep(1_500).then(() => Promise.reject(error))),
      'a crash before the retry, beside other steps': (plan) => async (context) => {
        const planned = plan.once(context).catch(() => (scene.runs === 1 ? undefined : plan.once(context)));
        const others = async () => {
          await context.step('first', () => scene.runs === 1 && planned);
          await context.step('second', () => 2);
        };
        return (await Promise.all([planned, others()]))[0] ?? fail();
      },
    };

    test.each(Object.keys(NEVER_VALID))('that was never valid holds no task with %s', async (title) => {
      const ending = await scene.run(NEVER_VALID[title](planner((hour) => hour > 9)));
      expect(ending).toMatchObject({ value: 10, warnings: expect.not.arrayContaining(['held']) });
    });

    test.each([
      ['a description', { hour: z.number().describe('In digits.') }],
      ['an optional field', { room: z.string().optional() }],
    ])('that was never valid holds no task after a deployment has added %s', async (_title, edit) => {
      const model = scriptedModel(['{"hour":"about nine"}']);
      const handler = async (context) => {
        const schema = z.object({ hour: z.number(), ...(scene.runs > 1 && edit) });
        try {
          return await (
            await agent(context, { model, output: Output.object({ schema }) })
          ).output;
        } catch {
          await context.sleep(1_500);
          return scene.runs;
        }
      };
      expect(await scene.run(handler)).toMatchObject(success(2));
    });

    test('is requested again by a replay from its step', async () => {
      const plan = planner((hour) => hour > 9 || scene.runs === 1);
      await scene.start(async (context) => {
        const hour = await book(context, await plan.once(context));
        return hour === 9 ? Promise.reject(new PermanentError('too early')) : hour;
      });
      await scene.untilState('dead');
      await replayFromStep(scene.hub, scene.task, 'model#last');
      expect(await scene.ending()).toMatchObject(success(10));
    });
  });

  describe("a tool's input", () => {
    /** The model asks for the next seat until it has read of a booking. All its calls have the same id. */
    function booker(
      isFree: (seat: string, booked: string[]) => boolean,
      edit = {},
      afterBooking = (): unknown => 1,
    ) {
      const booked = [];
      const model = scriptedModel();
      for (const method of ['doGenerate', 'doStream'])
        model[method] = (params) => {
          const results = params.prompt.filter(({ role }) => role === 'tool');
          const isDone = /Booked|denied/.test(JSON.stringify(results));
          const reply = isDone ? ['Done.'] : [call('book', { seat: `${results.length + 1}a`, class: 2 })];
          return scriptedModel(...Array(9).fill(reply))[method](params);
        };
      const seat = z.string().transform((given) => given.toUpperCase());
      const inputSchema = z.object({ class: z.number(), seat: seat.refine((one) => isFree(one, booked)) });
      const execute = async (input) => {
        await toolStep().context.step('save', () => booked.push(input.seat));
        await afterBooking();
        return 'Booked';
      };
      const handler = async (context) => {
        const result = await agent(context, {
          model,
          tools: { book: toolOf(execute, { inputSchema }) },
          ...edit,
        });
        const results = (await result.steps).flatMap(({ toolResults }) => toolResults);
        await context.sleep(1_500);
        return context.step('report', () => results.map(({ input }) => input.seat));
      };
      return { booked, handler };
    }
    const isUnbooked = (seat, booked) => !booked.includes(seat);
    const APPROVAL = { toolApproval: { book: 'user-approval' } };
    const REPAIR = {
      repairToolCall: ({ toolCall }) => Promise.resolve({ ...toolCall, input: '{"seat":"7c","class":2}' }),
    };

    test.each([
      ['a plain call', isUnbooked, {}, '1A'],
      ['an approved call', isUnbooked, APPROVAL, '1A'],
      ['a refined call', isUnbooked, { experimental_refineToolInput: { book: (one) => ({ ...one }) } }, '1A'],
      ['a repaired call', (seat, booked) => seat === '7C' && booked.length === 0, REPAIR, '7C'],
      ['a call after an invalid one', (seat, booked) => seat === '2A' && booked.length === 0, {}, '2A'],
      ['a rejection', (seat) => seat === '2A' || scene.runs > 1, {}, '2A'],
      ['a rejection that was repaired', (seat) => seat === '7C' || scene.runs > 1, REPAIR, '7C'],
    ])('keeps the outcome of %s', async (_title, isFree, edit, seat) => {
      const { booked, handler } = booker(isFree, edit);
      await scene.start(handler);
      if (edit === APPROVAL) await scene.answer(true);
      expect(await settled()).toEqual({ state: 'succeeded', warnings: [] });
      expect([(await scene.ending()).value, booked]).toEqual([[seat], [seat]]);
    });

    test('keeps its outcome beside an equal call of another run, and beside calls with the same id', async () => {
      const seen = new Set();
      const seat = z.string().refine((one) => !seen.has(one) && Boolean(seen.add(one)));
      const book = toolOf((input) => input.seat, { inputSchema: z.object({ seat }) });
      const model = scriptedModel(
        ['1A', '1A', '2A'].map((one) => call('book', { seat: one })),
        ['Done.'],
      );
      const results = [];
      await scene.run(async (context) => {
        const settings = durable(context, { model, tools: { book }, stopWhen: isStepCount(9) });
        const seatsOf = async (name) =>
          (await (await begin({ ...settings, prompt: name })).steps)[0].toolResults.map(
            ({ output }) => output,
          );
        results.push(await Promise.all(['Ann', 'Bob'].map(seatsOf)));
        failOnce();
      });
      expect(results[0].flat().sort()).toEqual(['1A', '2A']);
      expect([results[1], await scene.warnings()]).toEqual([results[0], []]);
    });

    test('keeps the refusal of a call that is no longer valid', async () => {
      const { booked, handler } = booker(() => scene.runs === 1, APPROVAL);
      await scene.start(handler);
      await scene.answer(false);
      expect([await settled(), booked]).toEqual([{ state: 'succeeded', warnings: [] }, []]);
    });

    test('that is no longer valid holds the task before an approved call runs', async () => {
      const { booked, handler } = booker(() => scene.runs === 1, APPROVAL);
      await scene.start(handler);
      await scene.answer(true);
      expect([await settled(), booked]).toEqual([HELD, []]);
    });

    test('that is no longer valid holds the task if the tool has begun', async () => {
      const { booked, handler } = booker(
        isUnbooked,
        {},
        () => scene.runs === 1 && Promise.reject(new RetryLater(1)),
      );
      await scene.start(handler);
      expect([await settled(), booked]).toEqual([HELD, ['1A']]);
    });

    test('that is no longer valid holds the task if the tool has no execute', async () => {
      await scene.start(async (context) => {
        const tools = { answer: tool({ inputSchema: z.object({}).refine(() => scene.runs === 1) }) };
        const { toolCalls } = await agent(context, {
          model: scriptedModel([call('answer')], ['No.']),
          tools,
        });
        await toolCalls;
        await context.step('save', () => 1);
        failOnce();
      });
      expect(await settled()).toEqual(HELD);
    });
  });

  test("a tool's outputSchema converts and rejects nothing", async () => {
    const outputSchema = z.number().transform((cents) => (scene.runs === 1 ? cents / 100 : fail()));
    const handler = async (context) => {
      const tools = { price: toolOf(() => 3_990, { outputSchema }) };
      const { steps } = await agent(context, { model: scriptedModel([call('price')], ['Done.']), tools });
      const [{ toolResults }] = await steps;
      return failOnce() || toolResults[0].output;
    };
    expect(await scene.run(handler)).toMatchObject(success(3_990));
  });

  test.each([
    ['throws', () => fail()],
    ['fails permanently', () => Promise.reject(new PermanentError('no'))],
    ['postpones', () => Promise.reject(new RetryLater(1))],
    ['sleeps', () => toolStep().context.sleep(1_500)],
  ])('a tool runs once while a parallel tool %s', async (title, interrupt) => {
    let payments = 0;
    const interrupted = Promise.withResolvers<void>();
    const tools = {
      pay: toolOf(async () => {
        payments++;
        await interrupted.promise;
        return new Promise((resolve) => setTimeout(resolve, 100, 'paid'));
      }),
      check: toolOf(() => (interrupted.resolve(), scene.runs === 1 || title === 'sleeps' ? interrupt() : 1)),
    };
    const model = scriptedModel([call('check', {}, 'a'), call('pay', {}, 'b')], ['Done.']);
    await scene.start(async (context) => {
      const text = await (await agent(context, { model, tools })).text;
      return failOnce() || text;
    });
    if (title === 'fails permanently') await scene.untilState('dead').then(() => scene.replay(true));
    expect([(await scene.ending()).value, payments]).toEqual(['Done.', 1]);
  });

  describe('a tool that ends the loop', () => {
    const settingsOf = (edit = {}) => ({
      model: scriptedModel([call('send')], ['Not sent.']),
      tools: { send: toolOf(() => 'sent') },
      toolApproval: { send: 'user-approval' },
      stopWhen: [isStepCount(9), hasToolCall('send')],
      ...edit,
    });
    const sending = (edit?) => async (context) => {
      const text = await (await agent(context, settingsOf(edit))).text;
      await context.sleep(1_500);
      return [text];
    };

    test('goes back to the model after a refusal, as without the adapter', async () => {
      expect(await withApprovals(settingsOf(), { approved: false })).toBe('Not sent.');
      await scene.start(sending());
      await scene.answer(false);
      expect(await scene.ending()).toMatchObject(success(['Not sent.']));
    });

    test('goes back to the model after a refusal, although another branch has not repeated its step', async () => {
      await scene.start(async (context) => {
        const other = pause(scene.runs > 1 ? 200 : 0).then(() => context.step('other', () => 1));
        if (scene.runs === 1) await other;
        return (await Promise.all([sending()(context), other]))[0];
      });
      await scene.answer(false);
      expect(await scene.ending()).toMatchObject(success(['Not sent.']));
    });

    test('ends the loop after an approval', async () => {
      await scene.start(sending());
      await scene.answer(true);
      expect(await scene.ending()).toMatchObject(success(['']));
    });

    test('ends the loop after a refusal if an earlier run has continued from there', async () => {
      await scene.start((context) => sending(scene.runs < 3 && { stopWhen: isStepCount(1) })(context));
      await scene.answer(false);
      expect(await scene.ending()).toMatchObject(success(['']));
    });
  });
});

test('the replay check finds a fallback that hides an output which is no longer valid', async () => {
  const harness = await startHarness();
  const booked = new Set();
  const handler = async (task, context) => {
    const schema = z.object({ hour: z.number().refine((hour) => !booked.has(`${task.id} ${hour}`)) });
    const settings = { model: scriptedModel(['{"hour":9}']), prompt, output: Output.object({ schema }) };
    const { output } = await generateText(durable(context, settings)).catch(() => ({ output: { hour: 10 } }));
    await context.step('book', () => void booked.add(`${task.id} ${output.hour}`));
    return output;
  };
  const workers = (hub) => hub.work('type:a', handler);
  await expect(
    harness.run(workers, { to: 'type:a' }, { checkReplay: true }).finally(() => harness.stop()),
  ).rejects.toThrow('differs from the undisturbed one');
});
