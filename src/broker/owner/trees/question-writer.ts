import { create, toBinary } from '@bufbuild/protobuf';
import type { ShardMap } from '../../../core/placement/shard-map.ts';
import type { ShardState } from '../../../core/shard/state.ts';
import { State } from '../../../core/shard/task-table.ts';
import { shownWait } from '../../../core/shard/task-waits.ts';
import type { TreeNode } from '../../../core/shard/tree-ledger.ts';
import { inputHash } from '../../../core/shard/tree-ledger.ts';
import { HubError } from '../../../std/errors.ts';
import { decode } from '../../../wire/codec/decode.ts';
import type { SendInputRequest } from '../../../wire/gen/agenthub/v1/broker_pb.ts';
import type { Question } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import { QuestionSchema, SubtaskQuestionSchema } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import { NO_BYTES } from '../../../wire/native/frames/delivery.ts';
import type { QuestionReport } from '../../../wire/records/tree-message.ts';
import type { OutboxWriter } from '../log/outbox-writer.ts';
import type { AskedQuestions } from '../streams/asked-questions.ts';
import type { EventWriter } from '../streams/event-writer.ts';
import { addresseeOf, fieldsOf, parentOf } from '../base/task-fields.ts';
import { memberOf } from '../base/membership.ts';
import type { TreeWriter } from './tree-writer.ts';

/** How many event numbers the error for an ambiguous input lists. */
const MAX_LISTED = 10;

/** Options of {@link QuestionWriter}. */
export interface QuestionWriterOptions {
  readonly state: ShardState;
  readonly shardMap: ShardMap;
  readonly outbox: OutboxWriter;
  readonly events: EventWriter;
  readonly trees: TreeWriter;
}

/**
 * Copies the questions of sub-tasks into the events of their roots. A sub-task's owner reports a question in the record that
 * opens or closes it. Reports may be repeated and may overtake each other, so the root's ledger has the number of each
 * sub-task's last question. The caller calls `LogWriter.touch` after each method.
 */
export class QuestionWriter {
  private readonly options: QuestionWriterOptions;

  constructor(options: QuestionWriterOptions) {
    this.options = options;
  }

  /** Call right after the task's question was written. */
  asked(slot: number, question: Question, now: number): void {
    this.report(slot, this.options.events.count(slot), question, now);
  }

  /** Call when the task's question has ended. */
  closed(slot: number, now: number): void {
    const { state, events } = this.options;
    // A number above that of the question closes it too.
    const number = events.journalOf(slot).header ? events.count(slot) : state.streams.get(slot)?.waitNumber;
    this.report(slot, number ?? 0, undefined, now);
  }

  /**
   * Applies a report to the unfinished root in this slot. Ignores a repeated or outdated report.
   *
   * @throws HubError `exhausted`, with a retry delay, while the root's events have to be sealed first.
   */
  apply(slot: number, { task, replays = 0, number, question }: QuestionReport, now: number): void {
    const { trees } = this.options;
    const ledger = trees.ledgerOf(slot);
    const node = ledger?.find(task.mailbox, task.id, replays);
    if (node?.outcome !== 0 || !ledger?.isCurrent(node)) return;
    const { questionNumber = 0, questionEvent } = node;
    const closesOpenQuestion = number === questionNumber && question.length === 0 && questionEvent;
    if (number <= questionNumber && !closesOpenQuestion) return;
    const closed = trees.closeQuestion(slot, node, now);
    // The new question may have to wait, and the former one must not be closed twice.
    if (questionEvent && question.length > 0) trees.change(slot, { nodes: [closed] });
    const next = { ...closed, questionNumber: number };
    trees.change(slot, { nodes: [question.length > 0 ? this.open(slot, next, question, now) : next] });
  }

  /**
   * If a new input of the unfinished root in this slot is for the question of a descendant, records that in the ledger.
   *
   * @throws HubError `precondition` if the input could be meant for several questions.
   */
  route(
    slot: number,
    { inputId, questionNumber }: SendInputRequest,
    asked: AskedQuestions | undefined,
  ): void {
    const { state, events, trees } = this.options;
    const ledger = trees.ledgerOf(slot);
    const shown = shownWait(events.journalOf(slot));
    // A root that receives a named input beside its sub-tasks must not take the answers to their questions.
    const asksItself = shown ? shown.kind === 'ask' : state.tasks.state[slot] === State.suspended;
    if (!ledger || (questionNumber === 0 && asksItself)) return;
    const hash = inputHash(inputId);
    if (ledger.routedInputs?.has(hash)) return;
    const asking = ledger.asking().filter(({ questionEvent }) => [0, questionEvent].includes(questionNumber));
    if (asking.length > 1) throw ambiguous(asking);
    const [node] = asking;
    if (!node) return;
    const input = { node: node.number, event: ledger.openQuestionOf(node) };
    asked?.requireOnly(input.event, input.event);
    trees.change(slot, { nodes: [], routedInputs: new Map([[hash, input]]) });
  }

  private report(slot: number, number: number, question: Question | undefined, now: number): void {
    const { state, shardMap, outbox } = this.options;
    const parent = parentOf(state, slot);
    if (!parent || parent.detached || parent.answersQuestions) return;
    const message = {
      kind: 'question',
      ...memberOf(addresseeOf(state, slot), fieldsOf(state, slot).id, parent),
      number,
      question: question ? toBinary(QuestionSchema, question) : NO_BYTES,
    } as const;
    outbox.sendTreeMessage(shardMap.shardOf(message.root.mailbox), message, now);
  }

  /** Returns the node with its open question. If the root has no room, cancels the task, which would wait unseen. */
  private open(slot: number, node: TreeNode, encoded: Uint8Array, now: number): TreeNode {
    const { events, trees } = this.options;
    const { mailbox, id: taskId, questionNumber = 0 } = node;
    try {
      const question = decode(QuestionSchema, encoded);
      events.subtaskQuestion(
        slot,
        create(SubtaskQuestionSchema, { mailbox, taskId, question, questionNumber }),
      );
      return { ...node, questionEvent: events.count(slot) };
    } catch (error) {
      if (!(error instanceof HubError) || error.retryAfterMs !== undefined) throw error;
      trees.cancel(
        slot,
        [node],
        `its question can't be added to the events of its root: ${error.message}`,
        now,
      );
      return node;
    }
  }
}

function ambiguous(asking: readonly TreeNode[]): HubError {
  const numbers = asking.slice(0, MAX_LISTED).map(({ questionEvent }) => questionEvent);
  const list = numbers.join(', ') + (asking.length > MAX_LISTED ? ', ...' : '');
  const message = `${asking.length} sub-tasks wait for input; give the number of the question to answer: ${list}`;
  return new HubError('precondition', message, { field: 'question_number' });
}
