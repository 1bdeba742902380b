import { createInterface } from 'node:readline';
import type { Terminal } from '../terminal.ts';

/** Asks a question in the terminal, and resolves with whether the answer is yes. */
export async function agrees({ stdin, stderr }: Terminal, question: string): Promise<boolean> {
  stderr.write(`${question} [y/N] `);
  const lines = createInterface({ input: stdin });
  const answer = await lines[Symbol.asyncIterator]().next();
  lines.close();
  return !answer.done && /^y(es)?$/i.test(answer.value.trim());
}
