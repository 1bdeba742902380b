/**
 * A support agent in its own process: `main.ts <addresses> <round> <mailbox>...`. It reports what it does on its standard
 * output. SIGUSR2 begins the next round, which releases the held tasks.
 */
import { randomInt, randomUUID } from 'node:crypto';
import { EventEmitter, once } from 'node:events';
import type { ReceivedTask, RunningStep, TaskContext } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import type { Holds, Point, Report, StepName } from './protocol.ts';
import { roundLine } from './protocol.ts';

const SHORT_SLEEP_MS = 10;
/** The test wakes the task. */
const LONG_SLEEP_MS = 3_600_000;

const [address, firstRound, ...mailboxes] = process.argv.slice(2);
const rounds = new EventEmitter().setMaxListeners(0);
let round = Number(firstRound);

process.on('SIGUSR2', () => {
  process.stdout.write(roundLine(++round));
  rounds.emit('next');
});
const hub = await connect({ address, logger: false });
for (const mailbox of mailboxes) await hub.work(mailbox, support, { concurrency: 100 });
process.stdout.write(roundLine(round));

async function support(task: ReceivedTask, context: TaskContext): Promise<string> {
  const holds = task.json() as Holds;
  let text = '';
  const reach = async (point: Point, streamed = ''): Promise<void> => {
    if (holds[round] !== point) return;
    const released = once(rounds, 'next', { signal: context.signal });
    await Promise.all([report({ task: task.id, kind: 'held', round, text: text + streamed }), released]);
  };
  const say = async (chunk: string): Promise<void> => {
    await context.emit(chunk);
    text += chunk;
  };
  const step = async (name: StepName, body: (step: RunningStep) => Promise<string>): Promise<string> => {
    const result = await context.step(name, async (running) => {
      await report({ task: task.id, kind: 'began', step: name });
      return body(running);
    });
    await report({ task: task.id, kind: 'finished', step: name, result });
    return result;
  };
  /** The mock model streams a word and an amount, which are never the same twice. Returns the amount. */
  const callModel = async (name: 'plan' | 'decide' | 'answer'): Promise<number> => {
    const reply = await step(name, async () => {
      const [word, amount] = [`${randomUUID()} `, `${randomInt(2 ** 47)}\n`];
      await reach(`${name} begins`);
      await context.emit(word);
      await reach(`${name} streams`, word);
      await context.emit(amount);
      await reach(`${name} returns`, word + amount);
      return word + amount;
    });
    text += reply;
    await reach(`after ${name}`);
    return Number(reply.split(' ')[1]);
  };

  await say('Hello\n');
  await reach('start');
  await callModel('plan');
  const order = await step('lookup', async () => {
    await reach('in lookup');
    return randomUUID();
  });
  await say(`Order ${order}\n`);
  await reach('after lookup');
  const cents = await callModel('decide');
  if ((await context.ask({ cents }, { answer: { type: 'boolean' } })) !== true) return 'refused';
  await say('Approved\n');
  await reach('approved');
  await step('refund', async ({ idempotencyKey: key }) => {
    await reach('refund begins');
    await report({ task: task.id, kind: 'refunded', key, cents });
    await reach('refund returns');
    return randomUUID();
  });
  await say('Refunded\n');
  await reach('after refund');
  await context.sleep(Object.values(holds).includes('asleep') ? LONG_SLEEP_MS : SHORT_SLEEP_MS);
  await say('Awake\n');
  await reach('awake');
  await callModel('answer');
  return text;
}

/** Resolves when the line has left the process, so that a kill can't lose it. */
function report(line: Report): Promise<unknown> {
  return new Promise((resolve) => process.stdout.write(`${JSON.stringify(line)}\n`, resolve));
}
