import { expect, test } from '@jest/globals';
import type { Task } from '../../../console/src/api/types.ts';
import { linkUrl } from '../../../console/src/screens/task/link-url.ts';
import { loadConfig } from '../../../src/config/load.ts';
import { PLACEHOLDERS } from '../../../src/config/sections/console.ts';

const TRACE = '4bf92f3577b34da6a3ce929d0e0e4736';
const TASK: Task = {
  id: 'a&b=#/ $& {mailbox}',
  mailbox: 'type:ü+',
  state: 'queued',
  attempts: 0,
  acceptedAt: '1970-01-01T00:02:00Z',
  headers: { traceparent: `00-${TRACE}-00f067aa0ba902b7-03` },
};

const configured = (url: string) =>
  loadConfig({ env: { AGENTHUB_CONSOLE_LOGS_URL: url }, flags: {} }).config.console.logsUrl!;

test('each placeholder that the broker accepts gets its encoded value, and JSON stays', () => {
  const query = PLACEHOLDERS.map((name) => `${name}={${name}}`).join('&');
  const url = linkUrl(configured(`https://logs.test/?${query}&json={"to":{toMs}}`), TASK, 'shop', 180_000);
  expect(Object.fromEntries(new URL(url!).searchParams)).toEqual({
    traceId: TRACE,
    taskId: TASK.id,
    mailbox: TASK.mailbox,
    namespace: 'shop',
    from: '1970-01-01T00:01:00.000Z',
    to: '1970-01-01T00:04:00.000Z',
    fromMs: '60000',
    toMs: '240000',
    json: '{"to":240000}',
  });
});

test.each(['', 'nonsense', `00-${TRACE}-00f067aa0ba902b7-02`])(
  'the traceparent "%s" gives no link to a trace',
  (traceparent) => {
    const task = { ...TASK, headers: { traceparent } };
    const urls = ['/{traceId}', '/{namespace}'].map((template) => linkUrl(template, task, 'shop', 0));
    expect(urls).toEqual([undefined, '/shop']);
  },
);

test.each([
  'javascript:open({taskId})',
  'logs.test/{taskId}',
  'https://logs.test/',
  'https://logs.test/{taskId}/{trace_id}',
  'https://{mailbox}.test/',
  'https://ann:secret@logs.test/{taskId}',
])('the template %s is refused', (template) => {
  expect(() => configured(template)).toThrow('an HTTP URL without credentials');
});
