/**
 * `make ask`: semantic search in a folder of texts. Python agents, each with an embedding model, share the work; this
 * TypeScript program publishes their tasks.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { rmSync } from 'node:fs';
import { resolve } from 'node:path';
import type { Hub } from '../src/client/index.ts';
import { connect } from '../src/client/index.ts';
import { startBroker } from '../src/client/testing/index.ts';
import { createBars } from './crew/bars.ts';
import { readTexts, skippedFiles } from './crew/corpus.ts';
import type { Passage } from './crew/passages.ts';
import { passagesOf } from './crew/passages.ts';
import { run, say } from './crew/program.ts';

const DATA = resolve(import.meta.dirname, '../agenthub-data/ask');
const EMBEDDER = resolve(import.meta.dirname, 'python/embedder.py');
const EMBEDDERS = 2;
/** How many passages are in a task. */
const BATCH = 8;
const SHOWN = 3;
const TIMEOUT_MS = 10 * 60_000;

async function main(python = 'python3', question = '', folder?: string): Promise<void> {
  const corpus = await readTexts(folder);
  const { texts } = corpus;
  process.stdout.write(skippedFiles(corpus));
  // Discard the tasks of an interrupted run, which have no requester any more.
  rmSync(DATA, { recursive: true, force: true });
  const broker = await startBroker({ dataDir: DATA });
  const stop = new AbortController();
  const embedders = Array.from({ length: EMBEDDERS }, (_, index) =>
    startEmbedder(python, broker.address, `embedder-${index + 1}`, stop.signal),
  );
  // One surviving embedder is enough: it takes over the tasks of the others.
  const allEnded = Promise.all(embedders).then(() => {
    throw new Error('All embedders have exited; see their errors above.');
  });
  try {
    say(
      `${EMBEDDERS} agents read ${texts.length} texts. On the first run, they download their model (23 MB).`,
    );
    await Promise.race([
      answer(broker.address, question, texts.flatMap(passagesOf)),
      broker.failed,
      allEnded,
    ]);
  } finally {
    stop.abort();
    await broker.stop();
  }
}

/** Runs an agent in its own process. Resolves when the process exits. */
async function startEmbedder(
  python: string,
  address: string,
  name: string,
  signal: AbortSignal,
): Promise<void> {
  const child = spawn(python, [EMBEDDER, address, name], { stdio: ['ignore', 'ignore', 'inherit'] });
  signal.addEventListener('abort', () => child.kill());
  await once(child, 'exit');
}

async function answer(address: string, question: string, passages: readonly Passage[]): Promise<void> {
  await using hub = await connect({ address, client: 'example-ask', agent: 'asker' });
  const [questionVector = []] = await embed(hub, [question]);
  const vectors = await embedAll(hub, passages);
  const found = passages.map((passage, index) => ({
    ...passage,
    closeness: dot(vectors[index]!, questionVector),
  }));
  found.sort((a, b) => b.closeness - a.closeness);
  say(`\n${question}`);
  for (const { file, text, closeness: similarity } of found.slice(0, SHOWN))
    say(`\n${file} (${similarity.toFixed(2)}): ${text}`);
}

/** Publishes all tasks at once. The broker queues them until an agent is free. */
async function embedAll(hub: Hub, passages: readonly Passage[]): Promise<number[][]> {
  const bars = createBars(process.stdout);
  const batches = Array.from({ length: Math.ceil(passages.length / BATCH) }, (_, index) =>
    passages.slice(index * BATCH, (index + 1) * BATCH),
  );
  const bar = bars.add('tasks', batches.length);
  const vectors = batches.map(async (batch) => {
    const found = await embed(
      hub,
      batch.map(({ text }) => text),
    );
    bar.step(batch[0]!.file);
    return found;
  });
  const all = await Promise.all(vectors);
  bars.stop();
  return all.flat();
}

/** The embedding vectors of texts. */
async function embed(hub: Hub, texts: readonly string[]): Promise<number[][]> {
  const result = await hub.request({ capability: 'embed', payload: texts }, { timeoutMs: TIMEOUT_MS });
  return result.json<number[][]>() ?? [];
}

function dot(a: readonly number[], b: readonly number[]): number {
  return a.reduce((sum, value, index) => sum + value * b[index]!, 0);
}

await run(() => main(...process.argv.slice(2)));
