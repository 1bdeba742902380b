/** Shows the calls of the last step so that a page with `sendAutomaticallyWhen` sends its decisions and results. Pure. */
import type { Part } from './message.ts';
import { hasOutcome, isTool, lastStepOf } from './message.ts';

/**
 * The parts for a page.
 *
 * @param browserCalls the ids of the calls that the browser runs
 * @param state `approval` if the response ends at an open approval
 */
export function visibleParts(
  parts: readonly Part[],
  browserCalls: ReadonlySet<unknown>,
  state: 'running' | 'approval' | 'succeeded' | 'stopped' | 'failed',
): Part[] {
  const lastStep = lastStepOf(parts);
  const isForBrowser = (part: Part): boolean =>
    part.state === 'input-available' && browserCalls.has(part.toolCallId);
  const awaitsBrowser = state !== 'stopped' && state !== 'failed' && parts.slice(lastStep).some(isForBrowser);
  return parts.flatMap((part, index) => {
    if (index < lastStep || !isTool(part)) return [part];
    // `useChat` sends results beside a denial only while that denial is a decision.
    if (awaitsBrowser && part.state === 'output-denied') return [{ ...part, state: 'approval-responded' }];
    if (hasOutcome(part)) return [part];
    // It sends a decision only if no other call is open, but those calls wait for the decision.
    if (state === 'approval') return part.state?.startsWith('approval-') ? [part] : [];
    // The browser gets its calls once no later attempt or approval can repeat them.
    return [isForBrowser(part) && state !== 'succeeded' ? { ...part, state: 'input-streaming' } : part];
  });
}
