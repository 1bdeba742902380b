/**
 * A worker of replay version 1 begins generated handlers, and stops at a random point. A new worker continues them, and is
 * itself replaced at another point. Repeat a case with JOURNAL_SEED, and search with JOURNAL_CASES.
 */
import { randomUUID } from 'node:crypto';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import fc from '../support/fast-check.ts';
import type { Hub, TaskContext, TaskRef } from '../../src/client/index.ts';
import { IS_FULL_FORM } from '../support/full-form.ts';
import { expectNoReplayWarning } from './journals/checks.ts';
import type { Operation } from './journals/generated.ts';
import { interpret, modelOf, operations } from './journals/generated.ts';
import { poll } from './polling.ts';
import { Sandbox } from './sandbox.ts';
import { CURRENT, REPLAY_1_RELEASE } from './versions.ts';

const { JOURNAL_SEED = '1', JOURNAL_CASES = IS_FULL_FORM ? '1000' : '60' } = process.env;
const seeds = Array.from({ length: Number(JOURNAL_CASES) }, (_, at) => Number(JOURNAL_SEED) + at);
/** How many effects, runs and questions each of the first two workers sees. */
const lifetimes = fc.tuple(fc.integer({ min: 2, max: 9 }), fc.integer({ min: 1, max: 6 }));

const sandbox = new Sandbox();
let address: string;
let requester: Hub;

beforeAll(async () => {
  ({ grpc: address } = await sandbox.serve(CURRENT.cli, '--data-log', 'memory'));
  requester = await CURRENT.connect(address, 'requester');
  await requester.work('echo', (task) => task.text());
});

afterAll(() => requester.close({ graceMs: 0 }));

/** Runs one task, and replaces its worker after so many events. */
async function run(program: Operation[], remaining: number[], task: TaskRef) {
  const keys = new Map<string, string>();
  const [recorded, repeated, failed] = [new Set<string>(), [] as string[], new Set<number>()];
  const questions: string[] = [];
  let worker: Hub | undefined;
  let replacing: Promise<void> | undefined;

  async function replaceWorker(): Promise<void> {
    const old = worker;
    worker = undefined;
    await old?.close({ graceMs: 0 });
    for (const { result } of old ? await requester.steps(task) : []) recorded.add(result?.text() ?? '');
    const own = (worker = await (old ? CURRENT : REPLAY_1_RELEASE).connect(
      address,
      `worker-${randomUUID()}`,
    ));
    const pass = (): Promise<void> => (own !== worker || stops() ? new Promise(() => {}) : Promise.resolve());
    const effect = async (label: string, key: string): Promise<string> => {
      if (own === worker && recorded.has(label)) repeated.push(label);
      expect(keys.get(key) ?? label).toBe(label);
      keys.set(key, label);
      await pass();
      return label;
    };
    const handler = (_: unknown, context: TaskContext) =>
      pass().then(() => interpret(program, context, { effect, failed }));
    await own.work(task.mailbox, handler, old && { steps: { retry: false } });
  }

  function stops(): boolean {
    if (worker === undefined || remaining.length === 0 || --remaining[0]! > 0) return false;
    remaining.shift();
    replacing = replaceWorker();
    return true;
  }

  await requester.publish({ to: task.mailbox, id: task.id, backoffMs: 1, maxAttempts: 20, retain: true });
  const mails = program.flatMap(({ kind }, at) => (kind === 'receive' ? [`${at}`] : []));
  for (const mail of mails.splice(0, mails.length >> 1)) await requester.answer(task, mail, { name: 'mail' });
  await replaceWorker();
  const stream = requester.events(task);
  let result: unknown;
  for await (const event of stream) {
    if (event.kind === 'end') result = event.result.error || event.result.json();
    if (event.kind !== 'question' || event.content.text() === 'silence') continue;
    if (stops()) await replacing;
    const text = event.content.text();
    if (text.endsWith('?')) questions.push(text);
    if (text.endsWith('?')) await requester.answer(task, text.replace('?', '!'), { question: event.number });
    else await requester.answer(task, mails.shift(), { name: 'mail' });
  }
  await replacing;
  await worker?.close({ graceMs: 0 });
  return { result, text: stream.text, questions, effects: [...keys.values()].sort(), repeated };
}

test.concurrent.each(seeds)('a journal of replay version 1 continues, with seed %d', async (seed) => {
  const [[program, stops]] = fc.sample(fc.tuple(operations, lifetimes), { seed, numRuns: 1, unbiased: true });
  const task = { mailbox: `seed-${seed}`, id: 'task' };
  const outcome = await run(program, [...stops], task);
  expect({ program, stops, ...outcome }).toEqual({ program, stops, ...modelOf(program), repeated: [] });

  await poll(async () => (await requester.getTask(task))?.state === 'succeeded');
  await expectNoReplayWarning(requester, task);
  const waits = (await requester.steps(task)).filter(({ kind }) => kind !== 'step');
  const states = { ask: 'succeeded', unanswered: 'timedOut', receive: 'succeeded', sleep: 'succeeded' };
  expect(waits.map(({ state }) => state)).toEqual(program.flatMap(({ kind }) => states[kind] ?? []));
});
