import { create, toBinary } from '@bufbuild/protobuf';
import type { LedgerChange } from '../../core/shard/tree-ledger.ts';
import { decode } from '../codec/decode.ts';
import { milliseconds } from '../codec/milliseconds.ts';
import { TreeLedgerSchema, TreeNodeSchema } from '../gen/agenthub/v1/stream_pb.ts';
import type { Outcome } from '../gen/agenthub/v1/task_pb.ts';
import { accountMessage, accountOf, runningMessage, runningOf } from './cost-account.ts';

/** Serializes a ledger, or a change of one, as an `agenthub.v1.TreeLedger`. */
export function encodeLedger({
  reportedCost,
  account,
  nodes,
  earlier,
  firstAcceptedAt = 0,
  replays = 0,
  routedInputs,
}: LedgerChange): Uint8Array {
  const message = create(TreeLedgerSchema, {
    ...(reportedCost === undefined ? {} : { reportedCost: BigInt(reportedCost) }),
    ...(account && { account: accountMessage(account) }),
    nodes: nodes.map(({ cost, running, acceptedAt, startedAt, finishedAt, ...node }) =>
      create(TreeNodeSchema, {
        ...node,
        outcome: node.outcome as Outcome,
        cost: BigInt(cost),
        ...(running && { running: runningMessage(running) }),
        acceptedAtMs: milliseconds(acceptedAt),
        startedAtMs: milliseconds(startedAt),
        finishedAtMs: milliseconds(finishedAt),
      }),
    ),
    earlier: Array.from(earlier ?? [], ([nameHash, outcome]) => ({ nameHash, outcome: outcome as Outcome })),
    firstAcceptedAtMs: milliseconds(firstAcceptedAt),
    replays,
    routedInputs: Array.from(routedInputs ?? [], ([idHash, input]) => ({ idHash, ...input })),
  });
  return toBinary(TreeLedgerSchema, message);
}

/** The inverse of {@link encodeLedger}. @throws HubError `invalid` if the bytes are malformed. */
export function decodeLedger(bytes: Uint8Array): LedgerChange {
  const { reportedCost, account, nodes, earlier, firstAcceptedAtMs, replays, routedInputs } = decode(
    TreeLedgerSchema,
    bytes,
  );
  return {
    reportedCost: reportedCost === undefined ? undefined : Number(reportedCost),
    nodes: nodes.map((node) => ({
      number: node.number,
      parent: node.parent,
      mailbox: node.mailbox,
      id: node.id,
      type: node.type,
      detached: node.detached,
      shard: node.shard,
      cost: Number(node.cost),
      costReported: node.costReported,
      outcome: node.outcome,
      acceptedAt: Number(node.acceptedAtMs),
      startedAt: Number(node.startedAtMs),
      finishedAt: Number(node.finishedAtMs),
      ...(node.replays > 0 && { replays: node.replays }),
      ...(node.questionNumber > 0 && { questionNumber: node.questionNumber }),
      ...(node.questionEvent > 0 && { questionEvent: node.questionEvent }),
      ...(node.keepsResult && { keepsResult: true }),
      ...(node.running && { running: runningOf(node.running) }),
    })),
    ...(account && { account: accountOf(account) }),
    ...(replays > 0 && { replays }),
    ...(routedInputs.length > 0 && {
      routedInputs: new Map(routedInputs.map(({ idHash, node, event }) => [idHash, { node, event }])),
    }),
    ...(firstAcceptedAtMs > 0n && { firstAcceptedAt: Number(firstAcceptedAtMs) }),
    ...(earlier.length > 0 && {
      earlier: new Map(earlier.map(({ nameHash, outcome }) => [nameHash, outcome])),
    }),
  };
}
