/** main.ts SDK SHOP MAILBOX...: handles the orders of ../order.ts, with only the API of release 0.3.0. */
import type * as Sdk from '../../../../src/client/index.ts';

const [sdk, shop, ...mailboxes] = process.argv.slice(2);
const { connect, PermanentError, StepError } = (await import(sdk!)) as typeof Sdk;

async function callShop(order: string, call: string, key: string): Promise<string> {
  const response = await fetch(shop!, { method: 'POST', body: JSON.stringify({ order, call, key }) });
  if (response.status === 403) throw new PermanentError('refused');
  if (!response.ok) throw new Error('failed');
  return response.text();
}

async function handle(task: Sdk.ReceivedTask, context: Sdk.TaskContext): Promise<unknown> {
  const { step, ask, receive, sleep, emit, request } = context;
  const order = task.text();
  if (task.type === 'invoice') return callShop(order, 'invoice', task.id);
  const call = (name: string, argument: string) =>
    step(name, ({ idempotencyKey }) => callShop(order, `${name} ${argument}`, idempotencyKey));

  async function charge(customer: string): Promise<string> {
    await call('find', customer);
    if (context.attempt === 1) throw new Error('try again');
    return call('charge', customer);
  }

  async function pack(): Promise<string> {
    await emit('Packing. ');
    try {
      return await call('print', 'label');
    } catch (error) {
      if (!(error instanceof StepError)) throw error;
      return call('write', 'label');
    }
  }

  const file = async () =>
    call('file', (await request({ to: order, type: 'invoice', payload: order })).text());

  await emit('Hello. ');
  const charges = await Promise.all(['ann', 'bob'].map(charge));
  const quote = await Promise.race([call('quote', 'slow'), call('quote', 'fast')]);
  await sleep(1);
  await call('accept', quote);
  const papers = await Promise.all([step('pack', pack, { key: 'box' }), file()]);
  const [wrap, insure, address] = await Promise.all([
    ask('wrap?', { answer: {} }),
    ask('insure?', { answer: {} }),
    receive('address'),
    sleep(1),
  ]);
  await emit('Thanks. ');
  const payment = await call('pay', quote);
  await call('ship', 'box');
  await emit('Bye.');
  return [...charges, ...papers, wrap, insure, address, payment];
}

const hub = await connect();
for (const mailbox of mailboxes) await hub.work(mailbox, handle);
