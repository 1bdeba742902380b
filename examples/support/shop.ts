/** The prompts of the support agent, and the shop's API. Without SHOP_URL, the shop is simulated. */

export const MODEL = process.env['LLM_MODEL'] || 'gpt-5.4-mini';
/** Who may approve a refund. */
export const CLERKS = ['group:clerks'];
export const SUPPORT_PROMPT =
  'You support the customers of a shop. Look up the order and ask about the policy before you refund.';
export const POLICY_PROMPT =
  'You know the policy of a shop: damaged goods are refunded in full within 30 days. Answer briefly.';

export async function lookUpOrder(orderId: string): Promise<string> {
  const simulated = `Order ${orderId}: one teapot for 40 euros, delivered three days ago.`;
  return (await post('orders', { order_id: orderId })) ?? simulated;
}

/** The shop makes only one refund for each idempotency key. */
export async function refund(orderId: string, euros: number, key: string): Promise<string> {
  const simulated = `Refunded ${euros} euros for order ${orderId}.`;
  return (await post('refunds', { order_id: orderId, euros, key })) ?? simulated;
}

async function post(path: string, body: object): Promise<string | undefined> {
  const url = process.env['SHOP_URL'];
  if (!url) return undefined;
  const headers = { 'content-type': 'application/json' };
  const response = await fetch(`${url}/${path}`, { method: 'POST', headers, body: JSON.stringify(body) });
  if (!response.ok) throw new Error(`the shop has answered with status ${response.status}`);
  return response.text();
}
