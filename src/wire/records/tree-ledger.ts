import { create, toBinary } from '@bufbuild/protobuf';
import type { LedgerChange, TreeNode } from '../../core/shard/tree-ledger.ts';
import { ByteWriter } from '../codec/bytes.ts';
import { decode } from '../codec/decode.ts';
import { readBytesField, writeBytesField } from '../codec/fields.ts';
import { milliseconds } from '../codec/milliseconds.ts';
import { Scanner } from '../codec/scanner.ts';
import { TreeLedgerSchema } from '../gen/agenthub/v1/stream_pb.ts';
import type { Outcome } from '../gen/agenthub/v1/task_pb.ts';
import { accountMessage, accountOf } from './cost-account.ts';
import { readTreeNode, writeTreeNode } from './tree-node.ts';

/** The number of the field `nodes`. Each sub-task changes its node twice, so nodes have a codec of their own. */
const NODES = 2;

type RootFields = Omit<LedgerChange, 'nodes'>;

const ledgerWriter = new ByteWriter();
const fieldWriter = new ByteWriter();

/** Serializes a ledger, or a change of one, as an `agenthub.v1.TreeLedger`. */
export function encodeLedger(change: LedgerChange): Uint8Array {
  ledgerWriter.clear();
  if (hasRootFields(change)) ledgerWriter.bytes(encodeRootFields(change));
  for (const node of change.nodes) {
    fieldWriter.clear();
    writeTreeNode(fieldWriter, node);
    writeBytesField(ledgerWriter, NODES, fieldWriter.written());
  }
  return ledgerWriter.take();
}

/** The inverse of {@link encodeLedger}. @throws HubError `invalid` if the bytes are malformed. */
export function decodeLedger(bytes: Uint8Array): LedgerChange {
  const nodes: TreeNode[] = [];
  const scanner = new Scanner();
  fieldWriter.clear();
  scanner.open(bytes, 0, bytes.length);
  for (let from = 0; scanner.next(); from = scanner.at) {
    if (scanner.field === NODES) nodes.push(readTreeNode(readBytesField(scanner, 'nodes')));
    else fieldWriter.bytes(bytes, from, scanner.at);
  }
  return fieldWriter.length === 0 ? { nodes } : { ...decodeRootFields(fieldWriter.written()), nodes };
}

function hasRootFields(fields: RootFields): boolean {
  const { reportedCost, account, earlier, firstAcceptedAt, routedInputs, replays = 0 } = fields;
  if (fields.formerRoots || fields.hasUnlistedChildren) return true;
  const first = reportedCost ?? account ?? earlier ?? firstAcceptedAt ?? routedInputs ?? fields.endedRoot;
  return (first ?? fields.awaitsSubtasks ?? fields.earlierCost ?? fields.budget) !== undefined || replays > 0;
}

function encodeRootFields(fields: RootFields): Uint8Array {
  const { reportedCost, account, earlier, firstAcceptedAt = 0, replays = 0, routedInputs } = fields;
  const { endedRoot } = fields;
  const message = create(TreeLedgerSchema, {
    ...(endedRoot && {
      endedRoot: { ...endedRoot, cost: BigInt(endedRoot.cost), budget: BigInt(endedRoot.budget) },
    }),
    ...(reportedCost === undefined ? {} : { reportedCost: BigInt(reportedCost) }),
    ...(account && { account: accountMessage(account) }),
    earlier: Array.from(earlier ?? [], ([nameHash, outcome]) => ({ nameHash, outcome: outcome as Outcome })),
    firstAcceptedAtMs: milliseconds(firstAcceptedAt),
    replays,
    ...(fields.awaitsSubtasks === undefined ? {} : { awaitsSubtasks: fields.awaitsSubtasks }),
    earlierCost: BigInt(fields.earlierCost ?? 0),
    budget: BigInt(fields.budget ?? 0),
    formerRoots: [...(fields.formerRoots ?? [])],
    hasUnlistedChildren: fields.hasUnlistedChildren ?? false,
    routedInputs: Array.from(routedInputs ?? [], ([idHash, input]) => ({ idHash, ...input })),
  });
  return toBinary(TreeLedgerSchema, message);
}

function decodeRootFields(bytes: Uint8Array): RootFields {
  const {
    reportedCost,
    account,
    earlier,
    firstAcceptedAtMs,
    replays,
    routedInputs,
    awaitsSubtasks,
    earlierCost,
    budget,
    endedRoot,
    formerRoots,
    hasUnlistedChildren,
  } = decode(TreeLedgerSchema, bytes);
  return {
    reportedCost: reportedCost === undefined ? undefined : Number(reportedCost),
    ...(account && { account: accountOf(account) }),
    ...(replays > 0 && { replays }),
    ...(awaitsSubtasks !== undefined && { awaitsSubtasks }),
    ...(earlierCost > 0n && { earlierCost: Number(earlierCost) }),
    ...(budget > 0n && { budget: Number(budget) }),
    ...(formerRoots.length > 0 && {
      formerRoots: formerRoots.map((root) => ({ mailbox: root.mailbox, id: root.id, replays: root.replays })),
    }),
    ...(hasUnlistedChildren && { hasUnlistedChildren }),
    ...(endedRoot && {
      endedRoot: {
        cost: Number(endedRoot.cost),
        budget: Number(endedRoot.budget),
        keepsResult: endedRoot.keepsResult,
      },
    }),
    ...(routedInputs.length > 0 && {
      routedInputs: new Map(routedInputs.map(({ idHash, node, event }) => [idHash, { node, event }])),
    }),
    ...(firstAcceptedAtMs > 0n && { firstAcceptedAt: Number(firstAcceptedAtMs) }),
    ...(earlier.length > 0 && {
      earlier: new Map(earlier.map(({ nameHash, outcome }) => [nameHash, outcome])),
    }),
  };
}
