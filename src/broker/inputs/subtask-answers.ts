import { create } from '@bufbuild/protobuf';
import { throughRoot } from '../../core/answerers.ts';
import { namespaceOf, qualified } from '../../core/namespace.ts';
import type { TreeLedger } from '../../core/shard/tree-ledger.ts';
import { inputHash } from '../../core/shard/tree-ledger.ts';
import type { TaskName } from '../../core/task-name.ts';
import type { Done } from '../../std/done.ts';
import { HubError } from '../../std/errors.ts';
import { ByteReader, ByteWriter } from '../../wire/codec/bytes.ts';
import type { SendInputRequest, SendInputResponse } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { SendInputRequestSchema, SendInputResponseSchema } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { NO_BYTES } from '../../wire/native/frames/delivery.ts';
import type { TreeName } from '../../wire/records/tree-message.ts';
import { readTaskName, writeTaskName } from '../../wire/records/tree-message.ts';
import type { RpcMethod } from '../rpc/method.ts';
import { message } from '../rpc/method.ts';
import type { TreeUpdates } from '../trees/tree-updates.ts';

/** An input that a root passes on. If `questionNumber` is 0, the descendant only says whether it has the input already. */
export type SubtaskAnswer = SendInputRequest & { readonly tree: TreeName };

/** Where an input of a root goes. */
export interface AnswerRoute {
  readonly answer: SubtaskAnswer;
  /** The descendant, without the namespace. */
  readonly task: TaskName;
  /** The number of its `SubtaskQuestion` event. */
  readonly event: number;
}

const requestCodec = message(SendInputRequestSchema);

/** Gives a descendant a {@link SubtaskAnswer}: `root | u32 replays | SendInputRequest`. */
export const ANSWER_SUBTASK: RpcMethod<SubtaskAnswer, SendInputResponse> = {
  name: 'AnswerSubtask',
  request: {
    write(answer) {
      const writer = new ByteWriter(256);
      writeTaskName(writer, answer.tree.root);
      writer.u32(answer.tree.replays ?? 0);
      writer.bytes(requestCodec.write(answer));
      return writer.written();
    },
    read(bytes) {
      const reader = new ByteReader(bytes);
      const tree = { root: readTaskName(reader), replays: reader.u32() };
      return { ...requestCodec.read(bytes.subarray(reader.at)), tree };
    },
  },
  response: message(SendInputResponseSchema),
};

/** The route of an input that the ledger of its root has. `isLive` says whether the root is unfinished. */
export function routeOf(
  ledger: TreeLedger | undefined,
  request: SendInputRequest,
  isLive: boolean,
): AnswerRoute | undefined {
  const hash = inputHash(request.inputId);
  const routed = ledger?.routedInputs?.get(hash);
  const node = routed && ledger?.nodes[routed.node - 1];
  if (!ledger || !routed || !node) return undefined;
  const { event } = routed;
  const isOpen =
    isLive && ledger.openQuestionOf(node) === event && [0, event].includes(request.questionNumber);
  const answer = {
    ...request,
    mailbox: qualified(namespaceOf(request.mailbox), node.mailbox),
    taskId: node.id,
    // The descendant may have got another input with the sender's id directly.
    inputId: `root-${hash.toString(16).padStart(16, '0')}`,
    questionNumber: isOpen && request.name === '' ? (node.questionNumber ?? 0) : 0,
    name: '',
    sender: request.sender && throughRoot(request.sender),
    tree: { root: { mailbox: request.mailbox, id: request.taskId }, replays: node.replays ?? 0 },
  };
  return { answer, task: { mailbox: node.mailbox, id: node.id }, event };
}

/**
 * Returns the callback for the descendant's response to an answer. It closes the question in the root before it calls
 * `done`, so that the sender never sees its question open again.
 */
export function closingAtRoot(
  updates: Pick<TreeUpdates, 'apply'>,
  { answer, task, event }: AnswerRoute,
  done: Done<SendInputResponse>,
): Done<SendInputResponse> {
  return (error, response) => {
    if (error && error.code !== 'precondition' && error.code !== 'not_found') return done(error, undefined);
    const respond = (): void => {
      if (response) return done(undefined, create(SendInputResponseSchema, { ...response, number: event }));
      const problem = `the input is for question ${event}, and the sub-task ${task.id} does not wait for that answer`;
      done(new HubError('precondition', problem, { field: 'question_number' }), undefined);
    };
    const { questionNumber: number, tree } = answer;
    if (number === 0 || error?.code === 'not_found') return respond();
    // If this fails, the descendant's own report closes the question.
    updates.apply({ kind: 'question', ...tree, task, number, question: NO_BYTES }, respond);
  };
}
