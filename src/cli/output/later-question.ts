import type { Hub, TaskRef } from '../../client/index.ts';
import { HubError } from '../../std/errors.ts';
import { note, warn } from './output.ts';
import { questionLines } from './question-lines.ts';
import type { Terminal } from '../terminal.ts';

/** How long the events of a task are searched for an earlier question. */
const SEARCH_MS = 2000;

/**
 * For an answer that names no question: shows the open question if the task has asked before. It never prompts, because
 * a script may run in a terminal.
 */
export async function warnOfLaterQuestion(hub: Hub, task: TaskRef, { stderr }: Terminal): Promise<void> {
  const info = await hub.getTask(task).catch((error: unknown) => {
    // The answer may succeed anyway: the right to answer does not include the right to read.
    if (!(error instanceof HubError)) throw error;
    return undefined;
  });
  const open = info?.question ?? (info?.subtaskQuestions.length === 1 ? info.subtaskQuestions[0] : undefined);
  if (!open || (await isFirstQuestion(hub, task, open.number))) return;
  warn(
    stderr,
    'you may have read an earlier question of this task; without --question, the answer goes to this one:',
  );
  note(stderr, questionLines(task, open).join('\n'));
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
