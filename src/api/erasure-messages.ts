import { create } from '@bufbuild/protobuf';
import { OUT_OF_REACH } from '../broker/erasure/caveats.ts';
import type { Selector } from '../core/erasure/selector.ts';
import { parseMailbox, sourceMailbox } from '../core/mailbox-name.ts';
import { checkQualified } from '../core/namespace.ts';
import { withoutPartition } from '../core/placement/rules.ts';
import { invalid } from '../std/errors.ts';
import type { ErasureDocument } from '../wire/documents/erasure-document.ts';
import type { EraseTasksRequest, Erasure } from '../wire/gen/agenthub/v1/admin_pb.ts';
import { ErasureSchema, ErasureState, SelectorKind } from '../wire/gen/agenthub/v1/admin_pb.ts';

const KINDS = {
  task: SelectorKind.TASK,
  conversation: SelectorKind.CONVERSATION,
  header: SelectorKind.HEADER,
};
const STATES = {
  deleting: ErasureState.DELETING,
  scrubbing: ErasureState.SCRUBBING,
  done: ErasureState.DONE,
};

/**
 * The selector of a request whose names are qualified.
 *
 * @throws HubError `invalid`, which names the field, and never quotes a value.
 */
export function selectorOf({ selector }: EraseTasksRequest): Selector {
  switch (selector.case) {
    case 'task':
      return {
        kind: 'task',
        mailbox: publishedMailbox(selector.value.mailbox, 'task.mailbox'),
        id: required(selector.value.id, 'task.id'),
      };
    case 'contextId':
      return { kind: 'conversation', contextId: required(selector.value, 'context_id') };
    case 'header':
      return {
        kind: 'header',
        name: required(selector.value.name, 'header.name'),
        value: required(selector.value.value, 'header.value'),
      };
    case undefined:
      throw invalid('selector', 'name exactly one of a task, a conversation and a header');
  }
}

/** The status of an erasure, without the digests of its progress. */
export function erasureMessage(erasure: ErasureDocument): Erasure {
  return create(ErasureSchema, {
    id: erasure.id,
    requestedBy: erasure.requestedBy,
    selects: KINDS[erasure.selects],
    dryRun: erasure.isDryRun,
    state: STATES[erasure.state],
    tasks: BigInt(erasure.tasks),
    unfinished: BigInt(erasure.unfinished),
    createdAtMs: wholeMs(erasure.createdAtMs),
    dueAtMs: wholeMs(erasure.dueAtMs),
    deletedAtMs: wholeMs(erasure.deletedAtMs),
    doneAtMs: wholeMs(erasure.doneAtMs),
    waitingFor: erasure.waitingFor ?? '',
    warnings: erasure.warnings,
    outOfReach: [...OUT_OF_REACH],
  });
}

/** Lists show a task in a partition or among dead letters, but an erasure knows the task by its publisher's mailbox. */
function publishedMailbox(given: string, field: string): string {
  checkQualified(given, field);
  const mailbox = withoutPartition(sourceMailbox(given));
  if (parseMailbox(mailbox).kind === 'reply')
    throw invalid(
      field,
      'holds results; name the mailbox that the task was sent to, which also erases its result',
    );
  return mailbox;
}

/** Empty text is usually an unset variable, and would select other tasks than the caller meant. */
function required(text: string, field: string): string {
  if (text === '') throw invalid(field, 'must not be empty');
  return text;
}

function wholeMs(ms = 0): bigint {
  return BigInt(Math.floor(ms));
}
