import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { TestBroker } from '../../support/brokers/broker.ts';
import type { Site } from '../../support/browser/browser.ts';
import { openEventSource, sharedBrowser, startSite } from '../../support/browser/browser.ts';
import { expectResumption } from '../../support/clients/event-source-resumption.ts';
import { publishWithToken } from '../../support/clients/http-task.ts';
import { until } from '../../support/inbox.ts';
import { startProxy } from '../../support/network/proxy.ts';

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
