import { expect, test } from '@jest/globals';
import { EVENTS } from './events.ts';
import { Provider } from './provider.ts';
import { faultsOf } from './report.ts';
import { checkRun } from './run.ts';

const TEXTS = { plan: 'plan ', orders: 'orders ', policy: 'policy ', answer: 'answer ' };

const eventOf = (name) => EVENTS.find((event) => event.name === name);
const post = ({ url }: Provider, parameters: Record<string, string>) =>
  fetch(`${url}/?${new URLSearchParams(parameters).toString()}`, { method: 'POST' });

async function check({ refunds = ['key 40'], ...seen }): Promise<void> {
  using provider = new Provider(() => {});
  await provider.start();
  const account = provider.accountOf('run');
  for (const [call, text] of Object.entries(TEXTS)) account.responses.set(call, ['earlier ', text]);
  for (const refund of refunds) await post(provider, { run: 'run', refund });
  checkRun({ texts: TEXTS, shown: 'plan answer ', approved: ['40'], ...seen }, account);
}

test.each([
  ['no fault', {}],
  ['a refund that is repeated with its key', { refunds: ['key 40', 'key 40'] }],
])('a run with %s passes', async (_, change) => {
  await expect(check(change)).resolves.toBeUndefined();
});

test.each([
  ['the text of another call', { texts: { ...TEXTS, orders: TEXTS.policy } }],
  ['a text that the model has not written', { texts: { ...TEXTS, plan: 'pl' }, shown: 'planswer ' }],
  ['a repeated chunk', { shown: 'plan plan answer ' }],
  ['a missing chunk', { shown: 'plan ' }],
  ['the stream of an earlier attempt', { shown: 'earlier answer ' }],
  ['a second refund', { refunds: ['key 40', 'other 40'] }],
  ['a second question', { approved: ['40', '41'], refunds: ['key 40', 'other 41'] }],
  ['a refund of another amount', { refunds: ['key 41'] }],
  ['no refund', { refunds: [] }],
])('a run with %s fails', async (_, change) => {
  await expect(check(change)).rejects.toMatchObject({ code: 'ERR_ASSERTION' });
});

test.each([
  ['the same call', {}, ['broker frozen: 1 calls were paid twice']],
  ['another call', { call: 'answer' }, []],
  ['the call of another run', { run: 'other' }, []],
])('the verdict if the provider gets a call and %s', async (_, change, expected) => {
  const period = { event: eventOf('broker frozen'), failures: [], paidTwice: 0 };
  using provider = new Provider(() => period.paidTwice++);
  await provider.start();
  const first = { run: 'run', call: 'plan' };
  await Promise.all([first, { ...first, ...change }].map((parameters) => post(provider, parameters)));
  expect(faultsOf([period])).toEqual(expected);
});

test.each([
  ['broker frozen', { failures: ['lost'] }, () => 1, ['broker frozen: a run has failed: lost']],
  ['worker stopped', { paidTwice: 2 }, () => 1, ['worker stopped: 2 calls were paid twice']],
  ['worker killed', { paidTwice: 2 }, (minute) => Math.min(minute, 20), []],
  ['worker killed', {}, (minute) => 50 + minute, ['disk: does not level off']],
])('the verdict on an hour with a %s and %j', (name, last, diskAt, expected) => {
  const quiet = { event: eventOf(name), failures: [], paidTwice: 0 };
  const periods = Array.from({ length: 60 }, (_, minute) => ({ ...quiet, usage: { disk: diskAt(minute) } }));
  Object.assign(periods.at(-1), last);
  expect(faultsOf(periods)).toEqual(expected);
});
