/**
 * `make run`: starts a durable broker in its own process, two kinds of agents that work on texts, and an editor that
 * sends them all files of a folder, and shows the answers.
 */
import { mkdirSync } from 'node:fs';
import { resolve } from 'node:path';
import { connect } from '../src/client/index.ts';
import { startBroker } from '../src/client/testing/index.ts';
import { createBars } from './crew/bars.ts';
import type { Corpus } from './crew/corpus.ts';
import { readTexts, skippedFiles } from './crew/corpus.ts';
import { counts, lookUp, processAll } from './crew/editor.ts';
import { startLibrarian } from './crew/librarian.ts';
import { run, say } from './crew/program.ts';
import { latencies, tableOf } from './crew/report.ts';
import { startSummarizer } from './crew/summarizer.ts';

const DATA = resolve(import.meta.dirname, '../agenthub-data/run');
const SUMMARIZERS = 3;

async function main(input: string | undefined): Promise<void> {
  const corpus = await readTexts(input);
  process.stdout.write(skippedFiles(corpus));
  mkdirSync(DATA, { recursive: true });
  const broker = await startBroker({ dataDir: DATA });
  say(`A broker listens at ${broker.address}, and stores tasks in ${DATA} (${broker.durability}).`);
  try {
    await Promise.race([work(broker.address, corpus), broker.failed]);
  } finally {
    await broker.stop();
  }
}

async function work(address: string, { texts }: Corpus): Promise<void> {
  // Three connections, which could as well belong to three programs on three machines.
  await using summarizers = await connect({ address, client: 'example-summarizers' });
  await using library = await connect({ address, client: 'example-library' });
  await using editor = await connect({ address, client: 'example-editor', agent: 'editor' });
  for (let number = 1; number <= SUMMARIZERS; number++) {
    await startSummarizer(summarizers, `summarizer-${number}`);
  }
  await startLibrarian(library);
  say(`${SUMMARIZERS} agents compete for the capability "summarize"; one is known by its name, "librarian".`);
  say(`The agent "editor" sends both of them ${texts.length} texts.\n`);

  const began = performance.now();
  const rows = await processAll(editor, texts, createBars(process.stdout));
  const seconds = (performance.now() - began) / 1000;
  say(`\n${tableOf(rows, process.stdout.columns ?? 120)}\n`);
  const found = await lookUp(editor, rows);
  if (found !== undefined) say(`${found}\n`);
  say(
    latencies(
      'summaries',
      rows.map(({ summaryMs }) => summaryMs),
    ),
  );
  say(
    latencies(
      'library cards',
      rows.map(({ cardMs }) => cardMs),
    ),
  );
  say(`${2 * texts.length} results in ${seconds.toFixed(2)} s.\n`);
  say(await counts(editor));
}

await run(() => main(process.argv[2]));
