/** What the scripted model says as the support agent, and as the policy agent. Pure. */

/** A message of the conversation. */
export interface Message {
  readonly role: string;
  readonly text: string;
  /** The attachments, each with its media type and its size. */
  readonly files?: readonly { readonly type: string; readonly bytes: number }[];
}

/** The reasoning and the text of a model, and the tools that it calls. */
export interface Reply {
  readonly reasoning?: string;
  readonly text: string;
  readonly calls?: Readonly<Record<string, object>>;
}

const COMPLAINT = /refund|money|broke|damage|crack|defect|faulty|leak|chipped|wrong|return (it|my|the)\b/i;
const POLICY_QUESTION = /policy|policies|rules|warranty|how (long|many days)/i;
const ORDER_QUESTION = /order|deliver|package|parcel|arrive|teapot/i;
const ORDER_ID = /\b[a-z]-?\d+\b|(?<=order |number |#)\d+\b|^\d+$/i;
const FAREWELL = /^(ok\W+)?(thanks?|bye|goodbye)\b/i;

const SUGGESTION = 'To see a refund, write: The teapot of order A-17 is broken.';
const WHICH_ORDER = 'Which order is it? Any number works in this shop, such as A-17.';
const INTRODUCTION =
  'Hello! I am a scripted stand-in for a language model, so I only know about the orders, the policy and the ' +
  'refunds of a teapot shop. I write slowly, so that you can reload this page or kill my worker while I answer. ' +
  SUGGESTION;

export const POLICY_REPLY: Reply = { text: 'Damaged goods are refunded in full within 30 days.' };

/**
 * @param messages the conversation, up to the customer's last message
 * @param outputs what each tool has returned since that message
 */
export function supportReply(messages: readonly Message[], outputs: ReadonlyMap<string, string>): Reply {
  const reply = replyToText(messages, outputs);
  const files = messages.at(-1)?.files ?? [];
  if (outputs.size > 0) return reply;
  const receipts = files.map(({ type, bytes }) => `I have got your attachment (${type}, ${bytes} bytes). `);
  return { ...reply, text: receipts.join('') + reply.text };
}

function replyToText(messages: readonly Message[], outputs: ReadonlyMap<string, string>): Reply {
  const written = messages.filter(({ role }) => role === 'user').map(({ text }) => text);
  const latest = written.at(-1) ?? '';
  const order = written.map((text) => ORDER_ID.exec(text.trim())?.[0].toUpperCase()).findLast(Boolean);
  const namesOrder = ORDER_ID.test(latest.trim());
  // The answer to "Which order?" continues the request before it.
  const request =
    namesOrder && messages.at(-2)?.text.includes(WHICH_ORDER) ? `${written.at(-2)} ${latest}` : latest;

  if (FAREWELL.test(request) && !namesOrder) return { text: 'You are welcome. Enjoy your tea!' };
  if (POLICY_QUESTION.test(request) && !namesOrder) return explainPolicy(latest, outputs);
  if (COMPLAINT.test(request)) return order ? refund(order, outputs) : { text: `I am sorry. ${WHICH_ORDER}` };
  if (namesOrder || ORDER_QUESTION.test(request))
    return order ? report(order, outputs) : { text: WHICH_ORDER };
  return { text: INTRODUCTION };
}

function explainPolicy(question: string, outputs: ReadonlyMap<string, string>): Reply {
  const policy = outputs.get('ask_policy');
  if (policy === undefined) return { text: 'I will ask a colleague. ', calls: { ask_policy: { question } } };
  return { text: `${policy} ${SUGGESTION}` };
}

function report(order_id: string, outputs: ReadonlyMap<string, string>): Reply {
  const order = outputs.get('look_up_order');
  if (order === undefined) return { text: 'Let me look. ', calls: { look_up_order: { order_id } } };
  return { text: `${order} If it has arrived broken, tell me, and I will refund it.` };
}

function refund(order_id: string, outputs: ReadonlyMap<string, string>): Reply {
  const [order, policy, payment] = ['look_up_order', 'ask_policy', 'refund'].map((tool) => outputs.get(tool));
  if (order === undefined) {
    return {
      reasoning: 'A refund needs the price of the order, and a policy that allows it.',
      text: 'I am sorry to hear that. Let me look up your order, and ask a colleague about our policy. ',
      calls: { look_up_order: { order_id }, ask_policy: { question: 'Are damaged goods refunded?' } },
    };
  }
  if (payment === undefined) {
    return {
      text: `${order} ${policy} So you get your money back, as soon as a person has approved the refund. `,
      calls: { refund: { order_id, euros: Number(/(\d+) euros/.exec(order)?.[1] ?? 0) } },
    };
  }
  if (!payment.startsWith('Refunded'))
    return { text: 'The refund was not approved, so I have paid nothing.' };
  return {
    text:
      `${payment} The money will be in your account within three days, and you need not send the teapot back. ` +
      'If you kill my worker now, another one writes this answer again, but does not pay a second time.',
  };
}
