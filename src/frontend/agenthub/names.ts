import { checkAgentId, checkMailbox, parseMailbox } from '../../core/mailbox-name.ts';
import { invalid } from '../../std/errors.ts';
import { MAX_ID_BYTES } from '../../wire/native/tasks/task-scan.ts';

/*
 * A native task runs once, but this service executes every message with a task id, and its agents repeat ids. So each
 * further message for the same agent and id becomes another native task, a *run*: `report~run2`, `report~run3`, ...
 *
 * An update names only a task id. So if requesters share an id, the agent sees the plain id only for the first of them.
 * For each other requester it sees the native id of that requester's first run, its *agent id*.
 */

const RUN_SUFFIX = /~run[0-9a-f]+$/;
const MESSAGES_SUFFIX = '.messages';

/** The number of runs that are numbered, and appear in a task's history. Later runs get a random suffix. */
export const MAX_RUNS = 32;

/** The native id of a run. The first one has the number 1. */
export function runId(taskId: string, run: number | string): string {
  return run === 1 ? taskId : `${taskId}~run${run}`;
}

/** The task id that requesters know for a native id or an agent id. */
export function taskIdOf(nativeId: string): string {
  return nativeId.replace(RUN_SUFFIX, '');
}

/** Whether a task can have this id. */
export function isTaskId(id: string): boolean {
  return id !== '' && Buffer.byteLength(id) <= MAX_ID_BYTES;
}

/** The mailbox for an agent's messages without a task id. In its own mailbox, its task stream would lease them. */
export function messageMailbox(agent: string): string {
  return agent + MESSAGES_SUFFIX;
}

/** Whether a mailbox is a {@link messageMailbox}. */
export function holdsMessages(mailbox: string): boolean {
  return mailbox.endsWith(MESSAGES_SUFFIX);
}

/** Whether the name is that of a capability, which can work but has no results. */
export function isCapability(name: string): boolean {
  return parseMailbox(name).kind === 'capability';
}

/** @throws HubError `invalid`, naming the field, unless the name is that of an agent or a capability. */
export function checkAddress(name: string, field: string): void {
  if (isCapability(name)) checkMailbox(name, field);
  else checkAgentId(name, field);
  if (holdsMessages(name)) throw invalid(field, `the suffix "${MESSAGES_SUFFIX}" is reserved`);
}

/** @throws HubError `invalid` if a value that travels beside its event between brokers is too long. */
export function checkLabels(labels: Readonly<Record<keyof typeof LABEL_FIELDS, string>>): void {
  for (const [label, field] of LABEL_ENTRIES)
    if (labels[label].length > MAX_LABEL_LENGTH)
      throw invalid(field, `must have at most ${MAX_LABEL_LENGTH} characters`);
}

const MAX_LABEL_LENGTH = 1024;
const LABEL_FIELDS = {
  taskId: 'task_id',
  taskType: 'message.metadata.task_type',
  contextId: 'context_id',
  eventType: 'routing.event_type',
} as const;
const LABEL_ENTRIES = Object.entries(LABEL_FIELDS) as [keyof typeof LABEL_FIELDS, string][];
