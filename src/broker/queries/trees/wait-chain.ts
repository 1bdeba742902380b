import type { TaskName } from '../../../core/task-name.ts';
import { taskKey } from '../../../core/task-name.ts';
import { WaitCause } from '../../../wire/gen/agenthub/v1/broker_pb.ts';

/** How many tasks one search looks up. */
const MAX_LOOKUPS = 128;

/** An unfinished task, and why it has not ended. */
export interface WaitingTask extends TaskName {
  readonly cause: WaitCause;
  /** With `SERIAL_KEY`: the id of the task in the same mailbox that has the key, or ''. */
  readonly blockedBy: string;
  /** See `agenthub.v1.TaskWait.handler_waits`. */
  readonly handlerWaits?: boolean;
}

/** The tasks that wait for each other. */
export interface WaitGraph {
  /** The children that a task may be waiting for. */
  children(task: WaitingTask): Promise<readonly TaskName[]>;
  /** Looks up a task that `waiter` waits for; `undefined` if it has ended, or must not be revealed. */
  find(name: TaskName, waiter: WaitingTask): Promise<WaitingTask | undefined>;
}

/** The tasks that a task waits for, each for the next one. In a cycle, the last one is the task or an earlier one. */
export interface WaitChain {
  readonly chain: readonly WaitingTask[];
  readonly cycle: boolean;
}

/**
 * Follows sub-tasks and serial keys from `start`, depth first. Finds a cycle if the lookups reach one. Otherwise the
 * chain leads to a task that waits for something else, preferably to one that is not running. It is empty unless
 * `start`, or the task that has its serial key, waits for sub-tasks.
 */
export async function findWaitChain(
  start: WaitingTask,
  graph: WaitGraph,
  maxLookups = MAX_LOOKUPS,
): Promise<WaitChain> {
  const visited = new Set<string>();
  let best: readonly WaitingTask[] = [start];

  /** Resolves with the path that closes a cycle, if there is one. */
  const visit = async (path: readonly WaitingTask[]): Promise<readonly WaitingTask[] | undefined> => {
    const task = path.at(-1)!;
    const targets = await targetsOf(task, graph);
    const keys = new Set(targets.map(taskKey));
    const earlier = path.find((one) => keys.has(taskKey(one)));
    if (earlier) return [...path, earlier];
    let isLast = true;
    for (const name of likelyCyclesFirst(targets, path)) {
      if (visited.has(taskKey(name))) isLast = false;
      else if (visited.size < maxLookups) {
        visited.add(taskKey(name));
        const next = await graph.find(name, task);
        if (!next) continue;
        isLast = false;
        const cycle = await visit([...path, next]);
        if (cycle) return cycle;
      }
    }
    if (isLast && (best.length === 1 || rankOf(task) > rankOf(best.at(-1)!))) best = path;
    return undefined;
  };

  const cycle = await visit([start]);
  const path = cycle ?? best;
  const hasSubtasks = path.some(({ cause }) => cause === WaitCause.SUBTASKS);
  return hasSubtasks ? { chain: path.slice(1), cycle: cycle !== undefined } : { chain: [], cycle: false };
}

async function targetsOf(task: WaitingTask, graph: WaitGraph): Promise<readonly TaskName[]> {
  const { mailbox, cause, blockedBy } = task;
  if (cause === WaitCause.SUBTASKS) return await graph.children(task);
  return cause === WaitCause.SERIAL_KEY && blockedBy !== '' ? [{ mailbox, id: blockedBy }] : [];
}

/** A serial key belongs to a mailbox, so only a task in a mailbox of the path can wait for a key of the path. */
function likelyCyclesFirst(targets: readonly TaskName[], path: readonly TaskName[]): TaskName[] {
  const mailboxes = new Set(path.map(({ mailbox }) => mailbox));
  return targets.toSorted((a, b) => Number(mailboxes.has(b.mailbox)) - Number(mailboxes.has(a.mailbox)));
}

/** How much the task explains as the end of a chain. */
function rankOf({ cause }: WaitingTask): number {
  if (cause === WaitCause.SUBTASKS || cause === WaitCause.ENDING) return 0;
  return cause === WaitCause.WORK ? 1 : 2;
}
