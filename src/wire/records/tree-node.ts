import { toBinary, create } from '@bufbuild/protobuf';
import type { TreeNode } from '../../core/shard/tree-ledger.ts';
import type { ByteWriter } from '../codec/bytes.ts';
import { decode } from '../codec/decode.ts';
import {
  readBytesField,
  readNumberField,
  readTextField,
  writeBytesField,
  writeNumberField,
  writeTextField,
} from '../codec/fields.ts';
import { Scanner } from '../codec/scanner.ts';
import { RunningCostSchema } from '../gen/agenthub/v1/stream_pb.ts';
import { runningMessage, runningOf } from './cost-account.ts';

/** Field numbers of `agenthub.v1.TreeNode`. */
const Field = {
  number: 1,
  parent: 2,
  mailbox: 3,
  id: 4,
  type: 5,
  detached: 6,
  shard: 7,
  cost: 8,
  costReported: 9,
  outcome: 10,
  acceptedAt: 11,
  startedAt: 12,
  finishedAt: 13,
  replays: 14,
  questionNumber: 15,
  questionEvent: 16,
  keepsResult: 17,
  running: 18,
  isAwaited: 19,
  hasSteps: 20,
  firstAcceptedAt: 21,
  mayRestart: 22,
  isPublished: 23,
  isSurvivor: 24,
  hasKey: 25,
  key: 26,
} as const;

const NAME = 'node';

/** Writes the fields of an `agenthub.v1.TreeNode`. */
export function writeTreeNode(writer: ByteWriter, node: TreeNode): void {
  writeNumberField(writer, Field.number, node.number);
  writeNumberField(writer, Field.parent, node.parent);
  writeTextField(writer, Field.mailbox, node.mailbox);
  writeTextField(writer, Field.id, node.id);
  writeTextField(writer, Field.type, node.type);
  writeNumberField(writer, Field.detached, node.detached);
  writeNumberField(writer, Field.shard, node.shard);
  writeNumberField(writer, Field.cost, node.cost);
  writeNumberField(writer, Field.costReported, node.costReported);
  writeNumberField(writer, Field.outcome, node.outcome);
  writeNumberField(writer, Field.acceptedAt, node.acceptedAt);
  writeNumberField(writer, Field.startedAt, node.startedAt);
  writeNumberField(writer, Field.finishedAt, node.finishedAt);
  writeNumberField(writer, Field.replays, node.replays);
  writeNumberField(writer, Field.questionNumber, node.questionNumber);
  writeNumberField(writer, Field.questionEvent, node.questionEvent);
  writeNumberField(writer, Field.keepsResult, node.keepsResult);
  writeNumberField(writer, Field.isAwaited, node.isAwaited);
  writeNumberField(writer, Field.hasSteps, node.hasSteps);
  writeNumberField(writer, Field.firstAcceptedAt, node.firstAcceptedAt);
  writeNumberField(writer, Field.mayRestart, node.mayRestart);
  writeNumberField(writer, Field.isPublished, node.isPublished);
  writeNumberField(writer, Field.isSurvivor, node.isSurvivor);
  writeNumberField(writer, Field.hasKey, node.hasKey);
  writeTextField(writer, Field.key, node.key ?? '');
  if (!node.running) return;
  const running = create(RunningCostSchema, runningMessage(node.running));
  writeBytesField(writer, Field.running, toBinary(RunningCostSchema, running));
}

/** The inverse of {@link writeTreeNode}. @throws HubError `invalid` if the bytes are malformed. */
export function readTreeNode(bytes: Uint8Array): TreeNode {
  const node: { -readonly [Key in keyof TreeNode]: TreeNode[Key] } = {
    number: 0,
    parent: 0,
    mailbox: '',
    id: '',
    type: '',
    detached: false,
    shard: 0,
    cost: 0,
    costReported: false,
    outcome: 0,
    acceptedAt: 0,
    startedAt: 0,
    finishedAt: 0,
  };
  const scanner = new Scanner();
  const number = (): number => readNumberField(scanner, NAME);
  scanner.open(bytes, 0, bytes.length);
  while (scanner.next()) {
    const { field } = scanner;
    if (field === Field.number) node.number = number();
    else if (field === Field.parent) node.parent = number();
    else if (field === Field.mailbox) node.mailbox = readTextField(scanner, NAME);
    else if (field === Field.id) node.id = readTextField(scanner, NAME);
    else if (field === Field.type) node.type = readTextField(scanner, NAME);
    else if (field === Field.detached) node.detached = number() !== 0;
    else if (field === Field.shard) node.shard = number() >>> 0;
    else if (field === Field.cost) node.cost = number();
    else if (field === Field.costReported) node.costReported = number() !== 0;
    else if (field === Field.outcome) node.outcome = number() >>> 0;
    else if (field === Field.acceptedAt) node.acceptedAt = number();
    else if (field === Field.startedAt) node.startedAt = number();
    else if (field === Field.finishedAt) node.finishedAt = number();
    else if (field === Field.replays) node.replays = number() >>> 0;
    else if (field === Field.questionNumber) node.questionNumber = number() >>> 0;
    else if (field === Field.questionEvent) node.questionEvent = number() >>> 0;
    else if (field === Field.keepsResult) node.keepsResult = number() !== 0;
    else if (field === Field.isAwaited) node.isAwaited = number() !== 0;
    else if (field === Field.hasSteps) node.hasSteps = number() !== 0;
    else if (field === Field.firstAcceptedAt) node.firstAcceptedAt = number();
    else if (field === Field.mayRestart) node.mayRestart = number() !== 0;
    else if (field === Field.isPublished) node.isPublished = number() !== 0;
    else if (field === Field.isSurvivor) node.isSurvivor = number() !== 0;
    else if (field === Field.hasKey) node.hasKey = number() !== 0;
    else if (field === Field.key) node.key = readTextField(scanner, NAME);
    else if (field === Field.running)
      node.running = runningOf(decode(RunningCostSchema, readBytesField(scanner, NAME)));
  }
  return node;
}
