import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { quantile } from '../../figures.ts';
import type { LoadOptions, LoadResult, Message, System } from './system.ts';

/** The load program for TypeScript: a worker or a requester. Its argument is {@link LoadOptions} as JSON. */
const options = JSON.parse(process.argv[2]!) as LoadOptions;

/** A process loads only the client that it measures. */
const SYSTEMS: Readonly<Record<string, () => Promise<System>>> = {
  agenthub: async () => (await import('./agenthub.ts')).agentHub,
  bullmq: async () => (await import('./bullmq.ts')).bullMq,
  rabbitmq: async () => (await import('./rabbitmq.ts')).rabbitMq,
};

const load = SYSTEMS[options.system];
if (load === undefined) throw new Error(`unknown system ${options.system}`);
await (options.role === 'worker' ? work : request)(await load());

async function work(system: System): Promise<void> {
  const answer = templateIn(options.answerFile);
  process.once('SIGTERM', () => process.exit(0));
  await system.work(options, ({ id }) => ({ ...answer, id }));
  console.log('ready');
}

async function request(system: System): Promise<void> {
  const prompt = templateIn(options.promptFile);
  const requester = await system.connect(options);
  let latencies: number[] = [];
  let lastId = 0;
  let isOver = false;
  let onAnswer: (() => void) | undefined;

  async function repeat(): Promise<void> {
    while (!isOver) {
      const id = ++lastId;
      const sentAt = performance.now();
      const answer = await requester.request({ ...prompt, id });
      if (answer.id !== id) throw new Error(`request ${id} got the answer to request ${answer.id}`);
      latencies.push(performance.now() - sentAt);
      onAnswer?.();
    }
  }

  /** Answers may come in bursts, so the measured time begins and ends with an answer. */
  async function firstAnswerAfter(seconds: number): Promise<void> {
    await sleep(seconds * 1000);
    await new Promise<void>((resolve) => (onAnswer = resolve));
    onAnswer = undefined;
  }

  async function measure(): Promise<void> {
    await firstAnswerAfter(options.warmUpSeconds);
    console.log('measuring');
    latencies = [];
    const from = performance.now();
    await firstAnswerAfter(options.seconds);
    isOver = true;
    const result: LoadResult = {
      roundTrips: latencies.length,
      seconds: (performance.now() - from) / 1000,
      p50Ms: quantile(latencies, 0.5),
      p99Ms: quantile(latencies, 0.99),
    };
    console.log(JSON.stringify(result));
  }

  await Promise.all([measure(), ...Array.from({ length: options.inFlight }, repeat)]);
  await requester.close();
}

function templateIn(file: string): Message {
  return JSON.parse(readFileSync(file, 'utf8')) as Message;
}
