import type { TaskInfo, TaskRef } from '../client/index.ts';
import { sourceMailbox } from '../core/mailbox-name.ts';
import { toHubError } from '../std/errors.ts';
import { Broker } from '../wire/gen/agenthub/v1/broker_pb.ts';
import type { ListedStep } from '../wire/native/streams/step-list.ts';
import type { ReadPage } from '../wire/native/streams/step-reader.ts';
import { readSteps } from '../wire/native/streams/step-reader.ts';
import type { Caller } from './caller.ts';
import type { Cli } from './cli.ts';
import { warn } from './output/output.ts';

/** The steps of a task. If they can't be read, it only warns, so that the task is still shown. */
export async function stepsOf(cli: Cli, broker: Caller, info: TaskInfo): Promise<ListedStep[]> {
  // Only its events say whether an ended task had steps.
  if (!info.hasSteps && !info.record?.eventCount) return [];
  try {
    return (await readSteps(journalOf(broker, info, { omitResults: true }), cli.clock.now())).steps;
  } catch (thrown) {
    const { code, message } = toHubError(thrown);
    // The history may keep a record without its events.
    if (code !== 'not_found') warn(cli.terminal.stderr, `the steps are not shown: ${message}`);
    return [];
  }
}

/** Reads the pages of a task's journal. */
export function journalOf(
  broker: Caller,
  { mailbox, id }: TaskRef,
  options: { omitResults: boolean },
): ReadPage {
  const request = { mailbox: sourceMailbox(mailbox), taskId: id, ...options };
  return (after) => broker.call(Broker.method.readJournal, { ...request, after });
}
