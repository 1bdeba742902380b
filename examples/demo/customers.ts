/** What the simulated customers write. */
import { findOrder } from './orders.ts';
import { between, pick } from './simulation.ts';
import type { Ticket } from './triage.ts';

/** The messages of one customer about one order. `{item}` stands for what was ordered. */
export type Script = readonly (readonly [topic: Ticket['topic'], message: string])[];

const FIRST_NAMES = ['Maya', 'Jonas', 'Priya', 'Lucas', 'Amara', 'Kenji', 'Sofia', 'Omar', 'Elena', 'Tom'];
const LAST_NAMES = ['Okafor', 'Weber', 'Nair', 'Moreau', 'Silva', 'Tanaka', 'Rossi', 'Haddad', 'Novak'];

/** A conversation that begins with a refund. */
export const DAMAGED_ITEM: Script = [
  ['refund', 'The {item} arrived damaged. I would like a refund, please.'],
  ['other', 'Do I have to send it back? I have no return label.'],
];

/** A conversation that begins with a question to the carrier. */
export const BIRTHDAY_PRESENT: Script = [
  ['delivery', 'Will the {item} arrive before Friday? It is a birthday present.'],
  ['other', 'I will not be home that day. Can it go to my office address?'],
  ['delivery', 'Great, thanks. Has the parcel left the depot yet?'],
];

const SCRIPTS: readonly Script[] = [
  DAMAGED_ITEM,
  [['delivery', 'Where is my {item}? I ordered it last week.']],
  [['delivery', 'The tracking page has not changed since Monday. Is my parcel lost?']],
  [['other', 'Could you send me an invoice for the {item}, with my company name on it?']],
  [['other', 'My {item} looks broken after three months. Is that covered by the warranty?']],
  BIRTHDAY_PRESENT,
  [
    ['delivery', 'My {item} is late. When will it be delivered?'],
    ['other', 'Can I still return it if I no longer need it by then?'],
  ],
  [
    ['other', 'I ordered the {item} in the wrong color. Can I exchange it?'],
    ['delivery', 'Thanks! When will the new one ship?'],
  ],
  [
    ['delivery', 'Has my {item} shipped yet?'],
    ['other', 'Where do I find the receipt? I need the invoice for my taxes.'],
  ],
];

/** Messages that need a translation. */
export const FOREIGN_MESSAGES = [
  'Wo ist mein Paket? Ich warte seit einer Woche.',
  'Bonjour, puis-je encore modifier mon adresse de livraison ?',
  '¿Cómo puedo devolver un artículo?',
  'Il pacco è arrivato danneggiato. Cosa devo fare?',
  '注文した商品はいつ届きますか？',
];

/** The turns of a conversation with a random customer. */
export function newConversation(
  script: Script = pick(SCRIPTS),
  order: number = between(40_000, 59_999),
): Ticket[] {
  const customer = `${pick(FIRST_NAMES)} ${pick(LAST_NAMES)}`;
  const premium = Math.random() < 0.2;
  const { item } = findOrder(order);
  return script.map(([topic, text]) => ({
    message: text.replace('{item}', item),
    customer,
    order,
    topic,
    premium,
  }));
}
