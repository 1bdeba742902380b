import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { connect } from '../../src/client/index.ts';
import { TestBroker } from '../support/broker.ts';
import type { Site } from '../support/browser.ts';
import { openEventSource, sharedBrowser, startSite } from '../support/browser.ts';
import { expectResumption } from '../support/event-source-resumption.ts';
import { publishWithToken } from '../support/http-task.ts';
import { until } from '../support/inbox.ts';
import { startProxy } from '../support/proxy.ts';

const browser = sharedBrowser();
let allowed: Site;
let foreign: Site;
/** Has no authentication, and allows one origin. */
let broker: TestBroker;
let base: string;

beforeAll(async () => {
  [allowed, foreign] = await Promise.all([startSite(), startSite()]);
  broker = new TestBroker({ http: { corsOrigins: allowed.origin } });
  await broker.start();
  base = `http://127.0.0.1:${broker.embedded.httpPort}`;
});

afterAll(async () => {
  allowed.close();
  foreign.close();
  await broker.remove();
});

const connectHub = () => connect({ address: `127.0.0.1:${broker.embedded.grpcPort}` });

test('an EventSource of a configured origin resumes after a cut connection with exactly the right text', async () => {
  const proxy = await startProxy(broker.embedded.httpPort);
  try {
    const page = await browser.open(allowed.origin);
    await expectResumption(broker, page, `http://${proxy.address}`, [() => proxy.cut()]);
  } finally {
    await proxy.close();
  }
});

test.each([
  ['on another port', () => foreign.origin, () => base],
  ['of another site', () => foreign.origin.replace('127.0.0.1', 'foreign.test'), () => base],
  [
    'whose DNS name points at the broker',
    () => `${base.replace('127.0.0.1', 'rebound.test')}/healthz`,
    () => '',
  ],
])(
  'a page %s can neither publish nor read on a local broker without authentication',
  async (_page, url, api) => {
    const { path } = await publishWithToken(base, 'private');
    const page = await browser.open(url());
    const readable = await page.evaluate(
      async ([api, path]) => {
        const tasks = `${api}/v1/mailboxes/victim/tasks`;
        const responses = await Promise.allSettled([
          // These three need no preflight, so they reach the broker.
          fetch(tasks, { method: 'POST', body: 'text', mode: 'no-cors' }),
          fetch(tasks, { method: 'POST', body: 'text', referrerPolicy: 'no-referrer' }),
          fetch(`${api}${path}/cancel`, { method: 'POST', mode: 'no-cors' }),
          fetch(tasks, { method: 'POST', body: '{}', headers: { 'content-type': 'application/json' } }),
          fetch(`${api}${path}`),
          fetch(`${api}/v1/mailboxes`),
        ]);
        return responses.filter((response) => response.status === 'fulfilled' && response.value.ok).length;
      },
      [api(), path],
    );
    expect(readable).toBe(0);
    const received = await openEventSource(page, `${api()}${path}/events`);
    await until(async () => (await received()).isClosed);
    expect(await (await fetch(`${base}/v1/mailboxes`)).text()).not.toContain('victim');
    expect(await (await fetch(base + path)).json()).toMatchObject({ state: 'queued' });
  },
);

test('a page of the broker itself, on loopback, publishes without credentials', async () => {
  const page = await browser.open(`${base}/healthz`);
  const status = await page.evaluate(
    async () => (await fetch('/v1/mailboxes/own/tasks', { method: 'POST', body: 'text' })).status,
  );
  expect(status).toBe(202);
});

test('a browser that opens a task, its events or its result never runs an HTML payload', async () => {
  const html = '<html><body><script>localStorage.ran = "yes"</script><b id="markup">bold</b></body></html>';
  await using hub = await connectHub();
  await hub.work('echo', async (task, context) => {
    await context.emit(task.text());
    return task.payload;
  });
  const request = { body: html, headers: { 'content-type': 'text/html' } };
  const { path } = await publishWithToken(base, 'echo', request);
  await (await fetch(`${base}${path}/events`)).text();
  const page = await browser.open(`${base}/healthz`);
  const submitForm = `
    const form = Object.assign(document.createElement('form'), { method: 'POST', enctype: 'text/plain' });
    form.action = '/v1/mailboxes/echo/tasks?wait=1m';
    form.append(Object.assign(document.createElement('input'), { name: ${JSON.stringify(html)} }));
    document.body.appendChild(form).submit();`;
  for (const navigate of [
    () => Promise.all([page.waitForURL(/wait=/), page.evaluate(submitForm)]),
    () => page.goto(base + path),
    () => page.goto(`${base}${path}/events`),
  ]) {
    await navigate();
    expect(await page.locator('body').textContent()).toContain('<script>');
    expect(await page.locator('#markup').count()).toBe(0);
  }
  await page.goto(`${base}/healthz`);
  expect(await page.evaluate('localStorage.ran')).toBeUndefined();
});
