import type { Clock } from '../../../std/clock.ts';
import { HubError, messageOf } from '../../../std/errors.ts';
import type { BrokerClient } from '../broker-client.ts';
import { findQuestion, sendAnswer } from '../tasks/answers.ts';
import type { FormState } from './form.ts';
import { answerOf, decisionIn, digestOf, isToolCall } from './form.ts';

/** How a form has ended. `closed`: its question is no longer open. `input` is for the wait that follows. */
export type FormOutcome =
  | { readonly kind: 'closed'; readonly input: number }
  | { readonly kind: 'undecided' }
  | { readonly kind: 'failed'; readonly reason: string };

/** The outcome of a form that was dismissed, or has timed out. */
export const UNDECIDED: FormOutcome = { kind: 'undecided' };

/** Sends the decision in a client's response to the question of the form. Never rejects. */
export async function recordDecision(
  broker: BrokerClient,
  clock: Clock,
  state: FormState,
  response: unknown,
): Promise<FormOutcome> {
  const decision = decisionIn(response);
  if (decision === undefined) return UNDECIDED;
  try {
    const question = await findQuestion(broker, clock, state, state.number);
    if (digestOf(question) !== state.digest) throw new HubError('precondition', 'the question has changed');
    // To decline a tool call is to refuse it. For another question, a no may have consequences too.
    if (decision === 'declined' && !isToolCall(question)) return UNDECIDED;
    const answer = answerOf(decision === 'declined' ? { approved: false } : decision, question);
    return { kind: 'closed', input: await sendAnswer(broker, state, answer, state.number) };
  } catch (error) {
    return { kind: 'failed', reason: messageOf(error) };
  }
}
