import { create, toBinary } from '@bufbuild/protobuf';
import { plainSender } from '../../core/answerers.ts';
import type {
  JournalHeader,
  JournalSummary,
  ReplayPlan,
  ReplayWarning,
  TaskHold,
} from '../../core/shard/journal-summary.ts';
import { decode } from '../codec/decode.ts';
import type * as pb from '../gen/agenthub/v1/stream_pb.ts';
import { JournalSummarySchema } from '../gen/agenthub/v1/stream_pb.ts';
import { SenderTable } from './sender-table.ts';
import { earlyInputsOf, taskWaitOf, waitMessageOf } from './task-waits.ts';

const MAX_TEXT_BYTES = 512;

/** Serializes an `agenthub.v1.JournalSummary`. */
export function encodeSummary(summary: JournalSummary): Uint8Array {
  const { replayPlan, hold, waits = [], warnings = [], keepsOutput = false } = summary;
  const table = new SenderTable();
  const message = create(JournalSummarySchema, {
    ...summary,
    stepBytes: BigInt(summary.stepBytes),
    repeatedBytes: BigInt(summary.repeatedBytes),
    earlyInputs: table.messagesOf(summary.earlyInputs),
    waits: waits.map((wait) => waitMessageOf(wait, table)),
    senders: table.senders,
    earlyCount: summary.early?.count ?? 0,
    earlyBytes: BigInt(summary.early?.bytes ?? 0),
    keepsOutput,
    hasAnswerers: summary.hasAnswerers ?? false,
    rerunId: summary.rerunId ?? '',
    wasInterrupted: summary.wasInterrupted ?? false,
    warnings: [...warnings],
    replayPlan: replayPlan && { ...replayPlan, discard: [...replayPlan.discard] },
    hold: hold && { ...hold, sinceMs: BigInt(hold.sinceMs) },
  });
  return toBinary(JournalSummarySchema, message);
}

/** The inverse of {@link encodeSummary}. @throws HubError `invalid` if the bytes are malformed. */
export function decodeSummary(bytes: Uint8Array): JournalSummary {
  const summary = decode(JournalSummarySchema, bytes);
  const { header, waits, warnings, replayPlan, hold } = summary;
  const senders = summary.senders.map(plainSender);
  return {
    hasSteps: summary.hasSteps,
    attemptsAtProgress: summary.attemptsAtProgress,
    stepBytes: Number(summary.stepBytes),
    repeatedBytes: Number(summary.repeatedBytes),
    earlyInputs: earlyInputsOf(summary.earlyInputs, senders),
    header: header && headerOf(header),
    waits: waits.length > 0 ? waits.map((wait) => taskWaitOf(wait, senders)) : undefined,
    early:
      summary.earlyCount > 0 ? { count: summary.earlyCount, bytes: Number(summary.earlyBytes) } : undefined,
    ...(summary.hasAnswerers && { hasAnswerers: true }),
    keepsOutput: summary.keepsOutput || undefined,
    warnings: warnings.length > 0 ? warnings.map(warningOf) : undefined,
    replayPlan: replayPlan && planOf(replayPlan),
    ...(hold && { hold: holdOf(hold.reason, Number(hold.sinceMs)) }),
    ...(summary.rerunId !== '' && { rerunId: summary.rerunId }),
    ...(summary.wasInterrupted && { wasInterrupted: true }),
  };
}

/** A header as a task stores it. */
export function headerOf({ replayVersion, keyNamespace, handlerVersion = 0 }: JournalHeader): JournalHeader {
  return { replayVersion, keyNamespace, ...(handlerVersion > 0 && { handlerVersion }) };
}

/** A hold as a task stores it. */
export function holdOf(reason: string, sinceMs: number): TaskHold {
  return { reason: truncated(reason), sinceMs: Math.floor(sinceMs) };
}

/** A warning as a task stores it. */
export function warningOf({ kind, message }: ReplayWarning): ReplayWarning {
  return { kind, message: truncated(message) };
}

/** A plan as a task stores it. */
export function planOf({ discard, confirmation, warning }: pb.ReplayPlan): ReplayPlan {
  return { discard, confirmation: truncated(confirmation), warning: warning && warningOf(warning) };
}

function truncated(text: string): string {
  return text.slice(0, new TextEncoder().encodeInto(text, new Uint8Array(MAX_TEXT_BYTES)).read);
}
