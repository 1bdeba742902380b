/** Takes the results of the browser's tools from a page's copy of an answer. Pure. */
import { decisionOf } from '../decision.ts';
import { isOfModel, Refusal } from '../request.ts';
import type { Approval, Part, UiMessage } from './message.ts';
import { defined, hasOutcome, isTool, lastStepOf } from './message.ts';

/**
 * Returns the stored answer with the page's results for its open calls, or undefined if the page does not ask for a further
 * step. Everything else in the page's copy is ignored.
 *
 * @throws Refusal if the page has only some of the results.
 */
export function withBrowserResults(stored: UiMessage, shown: UiMessage): UiMessage | undefined {
  const lastStep = lastStepOf(stored.parts);
  const copies = shown.parts.slice(lastStepOf(shown.parts));
  const copyOf = ({ toolCallId }: Part): Part | undefined =>
    copies.find((one) => one.toolCallId === toolCallId);
  const calls = stored.parts.slice(lastStep).filter(isOwnCall);
  if (calls.length === 0 || stepsOf(shown) !== stepsOf(stored)) return undefined;
  const answers = new Map(calls.map((call) => [call, answered(call, copyOf(call))]));
  const unanswered = calls.find((call) => answers.get(call) === undefined);
  if (unanswered === undefined)
    return { ...stored, parts: stored.parts.map((part) => answers.get(part) ?? part) };
  if (!hasOutcome(unanswered) && calls.some((call) => !hasOutcome(call) && answers.get(call)))
    throw new Refusal(400, `The tool call ${JSON.stringify(unanswered.toolCallId)} has no result.`);
  return undefined;
}

function isOwnCall(part: Part): boolean {
  const isOfProvider = part['providerExecuted'] === true && part.state !== 'approval-requested';
  return isTool(part) && isOfModel(part) && !isOfProvider;
}

function stepsOf({ parts }: UiMessage): number {
  return parts.filter(({ type }) => type === 'step-start').length;
}

/** Undefined if the page lacks the call's outcome. */
function answered(call: Part, copy: Part | undefined): Part | undefined {
  if (copy === undefined) return undefined;
  if (hasOutcome(call))
    return hasOutcome(copy) || (call.state === 'output-denied' && copy.state === 'approval-responded')
      ? call
      : undefined;
  const decided = call.state === 'approval-requested' ? withDecision(call, copy) : call;
  if (decided === undefined || decided.approval?.approved === false) return decided;
  const { state, output = null, errorText } = copy;
  if (state === 'output-available') return { ...decided, state, output };
  if (state === 'output-error' && typeof errorText === 'string') return { ...decided, state, errorText };
  return decided === call ? undefined : decided;
}

function withDecision(call: Part, { approval }: Part): Part | undefined {
  if (approval?.id !== call.approval?.id || typeof approval?.approved !== 'boolean') return undefined;
  const decision = decisionOf(approval.approved, approval.reason);
  const fields = typeof decision === 'boolean' ? { approved: decision } : decision;
  return {
    ...call,
    state: 'approval-responded',
    approval: defined<Approval>({ ...call.approval, ...fields }),
  };
}
