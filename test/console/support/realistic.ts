import { PermanentError } from '../../../src/client/index.ts';
import { ask, hold } from './handlers.ts';
import type { Namespace } from './namespace.ts';
import { retry } from './page.ts';
import type { Stop } from './tour.ts';

const UUID = '7c9e6679-7425-40de-944b-e07fc1f90ae7';
const WORKER = 'client-invoice-extraction-worker-7d9f8b6c5d-x2k4q-f3a91c07';
const CUSTOMER = 'customer:northwind-traders-international-holdings-gmbh';
const CONVERSATION = `support-conversation-${UUID}`;
const ERROR = `ValidationError: POST https://erp.example.com/api/v2/accounts_payable/invoices/${UUID}/line_items returned 422`;

const RUNNING = { mailbox: 'type:accounts-payable.invoice-extraction.europe-west', id: `invoice-${UUID}` };
const QUEUED = { mailbox: 'type:accounts_payable_supplier_master_data_verification', id: `supplier-${UUID}` };
const FAILED = { mailbox: 'type:accounts-payable.ledger-posting.europe-west', id: `posting-${UUID}` };
const ASKING = { mailbox: 'type:customer-support.refund-approval.enterprise', id: `refund-${UUID}` };
const SCHEDULE = { mailbox: ASKING.mailbox, id: 'weekly-reconciliation-of-refunds-for-northwind-traders' };

/** Every screen of a namespace that {@link populateRealistically} has filled. */
export const REALISTIC_TOUR: readonly Stop[] = [
  { screen: 'overview', heading: 'Overview', shows: [QUEUED.mailbox, FAILED.mailbox] },
  { screen: 'agents', heading: 'Agents', shows: [WORKER, RUNNING.mailbox, 'Try'] },
  { screen: 'agent', query: RUNNING, heading: RUNNING.mailbox, shows: ['Try it'] },
  { screen: 'mailboxes', heading: 'Mailboxes', shows: [QUEUED.mailbox, '100000/12h', 'Purge'] },
  { screen: 'tasks', heading: 'Tasks', shows: [QUEUED.id, FAILED.id, CONVERSATION] },
  { screen: 'task', query: RUNNING, heading: RUNNING.id, shows: ['extract_line_items', QUEUED.mailbox] },
  { screen: 'task', query: FAILED, heading: FAILED.id, shows: [ERROR] },
  { screen: 'task', query: SCHEDULE, heading: SCHEDULE.id, shows: ['Unfinished task', 'cancelled'] },
  { screen: 'conversation', query: { context: CONVERSATION }, heading: CONVERSATION, shows: [ERROR] },
  { screen: 'schedules', heading: 'Schedules', shows: [`${SCHEDULE.id}@`] },
  { screen: 'questions', heading: 'Questions', shows: [ASKING.id, 'Your answer'] },
  { screen: 'dead-letters', heading: 'Dead letters', shows: [FAILED.id, 'Run again as', 'Replay all'] },
  { screen: 'cost', heading: 'Cost', shows: [CUSTOMER] },
  { screen: 'erasures', heading: 'Erasures', shows: ['Requested by'] },
  { screen: 'cluster', heading: 'Cluster', shows: ['serving', 'Shard map'] },
];

/** Fills a namespace with names as long as those in production, so that every table has all its columns. */
export async function populateRealistically(namespace: Namespace): Promise<void> {
  const change = async (method: string, path: string, body?: object): Promise<{ id: string }> => {
    const content = body && { body: JSON.stringify(body), headers: { 'content-type': 'application/json' } };
    const { status, text, json } = await namespace.http.get(path, { method, ...content });
    if (status >= 300) throw new Error(`${method} ${path} has failed: ${text}`);
    return json;
  };
  const pathOf = ({ mailbox, id }: typeof RUNNING): string => `/v1/mailboxes/${mailbox}/tasks/${id}`;

  const worker = await namespace.agent(WORKER, 'agenthub-python/0.9.0 (CPython 3.13.1; linux x86_64)');
  await worker.work(
    RUNNING.mailbox,
    async (task, context) => {
      await context.step('tool:extract_line_items_from_scanned_document', () => ERROR, { key: UUID });
      context.progress(40, 'Reading page 17 of 42 of the scanned invoice and its delivery notes');
      return hold(task, context);
    },
    {
      description: 'Extracts the supplier, the line items and the taxes from scanned invoices.',
      tags: ['accounts-payable', 'optical-character-recognition', 'general-data-protection-regulation'],
    },
  );
  await worker.work(FAILED.mailbox, (_task, { reportCost }) => {
    reportCost(123_456_789);
    throw new PermanentError(ERROR);
  });
  await worker.work(ASKING.mailbox, ask);
  for (const { mailbox } of [RUNNING, QUEUED])
    await change('PUT', `/v1/throttles/${mailbox}?limit=250&limit=100000/12h`);

  const fields = {
    payload: `Please check https://files.example.com/northwind-traders/invoices/2026/${UUID}.pdf`,
    requester: 'customer-portal-backend-production-europe-west',
    contextId: CONVERSATION,
    fairnessKey: CUSTOMER,
    headers: { 'x-originating-request-identifier': UUID },
  };
  for (const { mailbox, id } of [RUNNING, FAILED, ASKING]) await namespace.publish(mailbox, id, fields);
  await namespace.publish(QUEUED.mailbox, QUEUED.id, { ...fields, parent: RUNNING });
  await namespace.expectTask(FAILED, { deadLetter: {} });
  await change('POST', `${pathOf(FAILED)}/rerun`);

  const repeat = { cron: '15,45 6-9,16-19 29 FEB *', timeZone: 'America/Argentina/Buenos_Aires' };
  for (const id of [SCHEDULE.id, `${SCHEDULE.id}-overseas`])
    await namespace.publish(SCHEDULE.mailbox, id, { repeat });
  const { id } = await change('POST', `${pathOf(SCHEDULE)}/run`);
  await change('POST', `${pathOf({ ...SCHEDULE, id })}/cancel`);
  // A schedule runs at most once in a second.
  await retry(async () => void (await change('POST', `${pathOf(SCHEDULE)}/run`)));
  await change('POST', '/v1/erasures', { header: { name: 'user', value: UUID } });
}
