import { readFileSync } from 'node:fs';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { connect } from '../../src/client/index.ts';
import type { Settings } from '../support/brokers/broker.ts';
import { brokers } from '../support/brokers/broker.ts';
import type { Site } from '../support/browser/browser.ts';
import { openEventSource, sharedBrowser, startSite } from '../support/browser/browser.ts';
import { expectResumption } from '../support/clients/event-source-resumption.ts';
import { publishWithToken } from '../support/clients/http-task.ts';
import { until } from '../support/inbox.ts';
import { freePort } from '../support/network/ports.ts';
import { startHttpNginx } from '../support/network/nginx.ts';
import { startProxy } from '../support/network/proxy.ts';

const browser = sharedBrowser();
const { start } = brokers();
let site: Site;

beforeAll(async () => {
  site = await startSite();
});
afterAll(() => site.close());

/** Starts a broker that allows the site, and keeps its ports and its data across restarts. */
async function startDurable(settings: Settings = {}) {
  return start({
    data: { log: 'file' },
    grpc: { port: await freePort() },
    http: { port: await freePort(), corsOrigins: site.origin },
    ...settings,
  });
}

/** The documented `server` block for the HTTP API, apart from its addresses. */
function documentedDirectives(upstream: string): string {
  const page = readFileSync(`${import.meta.dirname}/../../docs/operating/proxies.md`, 'utf8');
  const [, directives] = /```nginx\nserver \{\s+listen \d+;([^]*?)\}\n```/.exec(page) ?? [];
  if (directives === undefined)
    throw new Error('docs/operating/proxies.md has no server block for the HTTP API');
  return directives.replaceAll('broker:8080', upstream);
}

test('an EventSource resumes with exactly the right text after a restart of the broker', async () => {
  const broker = await startDurable();
  const page = await browser.open(site.origin);
  await expectResumption(broker, page, `http://127.0.0.1:${broker.embedded.httpPort}`, [
    () => broker.restart(),
  ]);
});

test('with the documented settings of nginx, an EventSource resumes after cuts on either side and an outage', async () => {
  await using open = new AsyncDisposableStack();
  const broker = await startDurable();
  const behind = open.adopt(await startProxy(broker.embedded.httpPort), (proxy) => proxy.close());
  const nginx = open.adopt(await startHttpNginx(documentedDirectives(behind.address)), (one) => one.stop());
  const front = open.adopt(await startProxy(Number(nginx.address.split(':')[1])), (proxy) => proxy.close());
  const page = await browser.open(site.origin);
  await expectResumption(broker, page, `http://${front.address}`, [
    () => front.cut(),
    () => behind.cut(),
    async () => {
      await broker.stop();
      // The broker stays down until the browser has tried to reconnect.
      await page.waitForEvent('response');
      await broker.start();
    },
  ]);
});

test('on a broker with authentication, a page reads and cancels only the task of its token', async () => {
  const secret = 'the-long-lived-token-of-the-backend';
  const broker = await startDurable({ auth: { tokens: secret, adminTokens: `${secret}-admin` } });
  const base = `http://127.0.0.1:${broker.embedded.httpPort}`;
  const asBackend = { headers: { authorization: `Bearer ${secret}` }, allow: 'cancel' };
  const own = await publishWithToken(base, 'writer', asBackend);
  const other = await publishWithToken(base, 'writer', asBackend);
  const page = await browser.open(site.origin);
  const statusOf = (method: string, path: string, token?: string) =>
    page.evaluate(async ([url, init]) => (await fetch(url, init)).status, [
      base + path,
      { method, headers: token ? { authorization: `Bearer ${token}` } : {} },
    ] as const);
  const received = await openEventSource(page, `${base}${own.path}/events?token=${own.token}`);

  expect(await statusOf('GET', own.path)).toBe(401);
  expect(await statusOf('GET', own.path, own.token)).toBe(200);
  expect(await statusOf('GET', other.path, own.token)).toBe(403);
  expect(await statusOf('POST', '/v1/mailboxes/writer/tasks', own.token)).toBe(403);
  expect(await statusOf('POST', `${own.path}/cancel`, own.token)).toBe(200);
  await until(async () => (await received()).isClosed);
  expect(await received()).toMatchObject({ hasEnded: true });
});

test('a page of the broker itself, on loopback, publishes without credentials', async () => {
  const base = `http://127.0.0.1:${(await start()).embedded.httpPort}`;
  const page = await browser.open(`${base}/healthz`);
  const status = await page.evaluate(
    async () => (await fetch('/v1/mailboxes/own/tasks', { method: 'POST', body: 'text' })).status,
  );
  expect(status).toBe(202);
});

test('a browser that opens a task, its events or its result never runs an HTML payload', async () => {
  const html = '<html><body><script>localStorage.ran = "yes"</script><b id="markup">bold</b></body></html>';
  const { grpcPort, httpPort } = (await start()).embedded;
  const base = `http://127.0.0.1:${httpPort}`;
  await using hub = await connect({ address: `127.0.0.1:${grpcPort}` });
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
