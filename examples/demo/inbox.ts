import type { Hub } from '../../src/client/index.ts';
import { DAMAGED_ITEM, FOREIGN_MESSAGES, BIRTHDAY_PRESENT, newConversation } from './customers.ts';
import { ignoreHubError } from './failures.ts';
import { delay, inWaves, pick } from './simulation.ts';
import type { Ticket } from './triage.ts';

const CONVERSATIONS_PER_SECOND = 0.63;
const TRANSLATIONS_PER_SECOND = 0.04;
const TICKET_TIMEOUT_MS = 10 * 60_000;
const TRANSLATION_TTL_MS = 5 * 60_000;

/** Orders whose refund needs an approval. */
const EXPENSIVE_ORDERS = [48_210, 51_377, 44_903];

/** Opens tickets until the signal is aborted. It begins with some that ask a question or wait for a worker. */
export async function runInbox(hub: Hub, signal: AbortSignal): Promise<void> {
  let ticketNumber = 1000;
  const open = (turns: readonly Ticket[]): void => {
    converse(hub, `ticket-${++ticketNumber}`, turns, signal).catch(ignoreHubError);
  };
  const translate = (text: string): void => {
    const payload = { text, to: 'English' };
    hub
      .request(
        { capability: 'translate', payload, ttlMs: TRANSLATION_TTL_MS, retain: true },
        { timeoutMs: TICKET_TIMEOUT_MS },
      )
      .catch(ignoreHubError);
  };

  for (const order of EXPENSIVE_ORDERS) open(newConversation(DAMAGED_ITEM, order));
  for (const order of [48_212, 53_468, 46_025]) open(newConversation(BIRTHDAY_PRESENT, order));
  FOREIGN_MESSAGES.forEach(translate);
  await Promise.all([
    inWaves(CONVERSATIONS_PER_SECOND, () => open(newConversation()), signal),
    inWaves(TRANSLATIONS_PER_SECOND, () => translate(pick(FOREIGN_MESSAGES)), signal),
  ]);
}

/** Sends each message after the reply to the one before. A turn that fails or is cancelled ends the conversation. */
async function converse(
  hub: Hub,
  contextId: string,
  turns: readonly Ticket[],
  signal: AbortSignal,
): Promise<void> {
  for (const [index, ticket] of turns.entries()) {
    if (index > 0) await delay(2_000, 6_000, signal);
    await hub.request(
      {
        capability: 'triage',
        id: `${contextId}-${index + 1}`,
        contextId,
        payload: ticket,
        priority: ticket.premium ? 'high' : 'medium',
        cost: 150,
        budget: 1_500,
        retain: true,
      },
      { timeoutMs: TICKET_TIMEOUT_MS },
    );
  }
}
