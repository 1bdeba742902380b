import { z } from 'zod';

const input = z.object({
  text: z.string().min(1).max(2_000),
  to: z.enum(['English', 'French', 'German', 'Spanish']).default('English'),
});

/** Stores a card for `translate`, which has no worker. That takes the HTTP API, because the SDK stores cards only for workers. */
export async function describeTranslator(brokerUrl: string): Promise<void> {
  const response = await fetch(`${brokerUrl}/v1/mailboxes/type:translate/card`, {
    method: 'PUT',
    body: JSON.stringify({
      description:
        "Translates a customer's message. The demo starts no worker for it, so its tasks wait until they expire.",
      tags: ['language'],
      examples: ['{"text": "Wo ist mein Paket?", "to": "English"}'],
      inputSchema: z.toJSONSchema(input, { io: 'input' }),
    }),
  });
  if (!response.ok) throw new Error(`The broker refused the card of "translate": ${await response.text()}`);
}
