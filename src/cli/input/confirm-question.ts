import { createInterface } from 'node:readline';
import type { Hub, TaskRef } from '../../client/index.ts';
import { HubError } from '../../std/errors.ts';
import { note, warn } from '../output/output.ts';
import { questionLines } from '../output/question-lines.ts';
import type { Terminal } from '../terminal.ts';

/** How long the events of a task are searched for an earlier question. */
const SEARCH_MS = 2000;

/**
 * Checks an answer that names no question. If the task has asked before, the user may have read the earlier question.
 * Then a person must confirm the open question, and a script gets a warning.
 *
 * @returns the number of the question that the person has confirmed
 * @throws HubError `precondition` if the person declines.
 */
export async function confirmQuestion(
  hub: Hub,
  task: TaskRef,
  terminal: Terminal,
): Promise<number | undefined> {
  const { stdin, stdout, stderr } = terminal;
  const info = await hub.getTask(task).catch((error: unknown) => {
    // The right to answer does not include the right to read.
    if (!(error instanceof HubError && error.code === 'permission')) throw error;
    return undefined;
  });
  const open = info?.question ?? (info?.subtaskQuestions.length === 1 ? info.subtaskQuestions[0] : undefined);
  if (!open || (await isFirstQuestion(hub, task, open.number))) return undefined;
  warn(
    stderr,
    'you may have read an earlier question of this task; without --question, the answer goes to this one:',
  );
  note(stderr, questionLines(task, open).join('\n'));
  if (!stdin.isTTY || !stdout.isTTY || !stderr.isTTY) return undefined;
  stderr.write('Send the answer to this question? [y/N] ');
  if (/^y(es)?$/i.test(await readLine(stdin))) return open.number;
  throw new HubError('precondition', 'the answer was not sent, because you have not confirmed the question');
}

/** False also if the events can't be read in time. */
async function isFirstQuestion(hub: Hub, task: TaskRef, number: number): Promise<boolean> {
  try {
    for await (const event of hub.events(task, { signal: AbortSignal.timeout(SEARCH_MS) })) {
      if (event.number >= number) return true;
      if (event.kind === 'input' || event.kind === 'subtaskQuestion') return false;
    }
    return false;
  } catch {
    return false;
  }
}

async function readLine(input: Terminal['stdin']): Promise<string> {
  using lines = createInterface({ input });
  for await (const line of lines) return line.trim();
  return '';
}
