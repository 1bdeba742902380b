/** The worker for the AI SDK. It measures as python/overhead.py does. */
import { equal } from 'node:assert/strict';
import { createOpenAICompatible } from '@ai-sdk/openai-compatible';
import { generateText, isStepCount, tool } from 'ai';
import { z } from 'zod';
import { durable } from '../../../../src/client/ai-sdk/index.ts';
import { connect } from '../../../../src/client/index.ts';
import type { Load } from '../overhead.ts';

const { port, url, rounds, runs, answer } = JSON.parse(process.argv[2]!) as Load;
const small = { user: 'Ann', vectors: new Float32Array(), texts: [] as string[] };
const large = {
  ...small,
  vectors: new Float32Array(12_500_000).fill(0.5),
  texts: Array.from({ length: 2500 }, (_, number) => `${number}`.padEnd(20_000)),
};
const settings = {
  model: createOpenAICompatible({ name: 'mock', baseURL: url })('mock'),
  prompt: 'Find tea.',
  tools: { search: tool({ inputSchema: z.object({ query: z.string() }), execute: ({ query }) => query }) },
  stopWhen: isStepCount(20),
  runtimeContext: small,
};

const hub = await connect({ address: `127.0.0.1:${port}`, env: {}, logger: false });
for (const [to, runtimeContext] of Object.entries({ small, large }))
  await hub.work(to, async (_task, context) => {
    return (
      await generateText(
        durable(context, { ...settings, runtimeContext }, { output: 'text', stream: 'auto' }),
      )
    ).text;
  });

const variants = {
  alone: async () => (await generateText(settings)).text,
  adapted: async () => (await hub.request({ to: 'small' })).text(),
  large: async () => (await hub.request({ to: 'large' })).text(),
};
const measured = Array.from({ length: 1 + rounds }, (): Record<string, number> => ({}));
for (const round of measured)
  for (let run = 0; run < runs; run++)
    for (const [name, variant] of Object.entries(variants)) {
      const before = process.cpuUsage();
      equal(await variant(), answer);
      const { user, system } = process.cpuUsage(before);
      round[name] = (round[name] ?? 0) + (user + system) / 1000 / runs;
    }
await hub.close();
console.log(JSON.stringify(measured.slice(1)));
