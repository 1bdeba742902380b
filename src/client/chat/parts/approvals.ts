/** Shows the approvals of a task in its message. They are no output, so a new attempt does not discard them. Pure. */
import type { Decision, ToolCall } from '../decision.ts';
import type { Draft } from './draft.ts';
import type { Approval, Part } from './message.ts';
import { defined, hasOutcome } from './message.ts';

/** A question that wants a tool call approved. */
export interface AskedApproval {
  readonly id: string;
  readonly call: ToolCall;
  readonly isOfSubtask: boolean;
  /** Whether the chat's user may answer. */
  readonly isForUser: boolean;
  /** The index of the call's part. If the message lacks that call, the index at which a part is inserted. */
  readonly index: number;
  /** The id of the call's part, if the message has one. */
  readonly toolCallId: string | undefined;
  readonly requestReason: unknown;
  decision?: Decision;
}

const UNKNOWN_OUTCOME = 'The tool call has failed, or its outcome is unknown.';

/** Where a question belongs in the message. */
export function placeOf(
  { parts, links }: Draft,
  key: string | undefined,
): Pick<AskedApproval, 'index' | 'toolCallId' | 'requestReason'> {
  const link = key === undefined ? undefined : links.get(key);
  const index = link ? parts.findLastIndex((part) => part.toolCallId === link['toolCallId']) : -1;
  const part = parts[index];
  if (part === undefined || part.toolCallId === undefined || hasOutcome(part))
    return { index: parts.length, toolCallId: undefined, requestReason: undefined };
  return { index, toolCallId: part.toolCallId, requestReason: link!['reason'] };
}

/** The parts with their approvals. `outcome` is that of the task, once it has ended. */
export function withApprovals(
  given: readonly Part[],
  approvals: readonly AskedApproval[],
  outcome: string | undefined,
): Part[] {
  const parts = [...given];
  for (const asked of approvals) {
    const part = parts[asked.index];
    if (asked.toolCallId !== undefined && part?.toolCallId === asked.toolCallId)
      parts[asked.index] = decided(part, asked, outcome);
  }
  const inserted = approvals.filter(({ toolCallId, isForUser }) => toolCallId === undefined && isForUser);
  for (const asked of inserted.toSorted((a, b) => a.index - b.index).reverse()) {
    const { id, call, index } = asked;
    const part = { type: `tool-${call.tool}`, toolCallId: id, input: call.input, providerExecuted: true };
    parts.splice(Math.min(index, given.length), 0, decided(part, asked, outcome));
  }
  return parts;
}

/** An ended turn has no open call, because `useChat` would send its approval again and again. */
function decided(part: Part, asked: AskedApproval, outcome: string | undefined): Part {
  const { id, isForUser, requestReason, decision = outcome === undefined ? undefined : false } = asked;
  if (decision === undefined)
    return isForUser
      ? { ...part, state: 'approval-requested', approval: defined({ id, requestReason }) }
      : part;
  const { approved, reason } =
    typeof decision === 'boolean' ? { approved: decision, reason: undefined } : decision;
  // The reason of a clerk may not be meant for the user.
  const details = isForUser ? { requestReason, reason } : { isAutomatic: true };
  const answered = { ...part, approval: defined<Approval>({ id, approved, ...details }) };
  if (!approved) return { ...answered, state: 'output-denied' };
  if (part.state?.startsWith('output-')) return answered;
  if (outcome === undefined) return { ...answered, state: 'approval-responded' };
  return outcome === 'succeeded'
    ? { ...answered, state: 'output-available', output: null }
    : { ...answered, state: 'output-error', errorText: UNKNOWN_OUTCOME };
}
