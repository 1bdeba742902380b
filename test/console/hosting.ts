import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { HISTORY_FILE } from '../../src/history/sqlite/schema.ts';
import { brokers } from '../support/brokers/broker.ts';
import { startSite } from '../support/browser/browser.ts';
import { HttpClient } from '../support/clients/http-api.ts';
import { startHttpNginx } from '../support/network/nginx.ts';
import type { ConsoleFixture } from './support/fixture.ts';
import { stepwise } from './support/handlers.ts';
import { expectText, fragmentOf, named, press, signIn } from './support/page.ts';

/** The console behind a proxy, and at a broker without tokens. */
export function testHosting(fixture: ConsoleFixture): void {
  const { start } = brokers();

  test("the console publishes and streams under the path prefix of docs/operating/proxies.md's nginx", async () => {
    const { own } = fixture;
    await own.work('team/writer', stepwise(['Once upon a time']).handler);
    const docs = readFileSync(join(import.meta.dirname, '../../docs/operating/proxies.md'), 'utf8');
    const [, locations] = /^## Console.*?^```nginx\n(.*?)^```/ms.exec(docs)!;
    const upstream = `127.0.0.1:${fixture.brokers.near.embedded.privateHttpPort}`;
    const nginx = await startHttpNginx(locations!.replaceAll('broker:8080', upstream));
    try {
      // Unlike at 127.0.0.1, a page at this name is no secure context, and lacks some browser APIs.
      const prefix = `http://${nginx.address.replace('127.0.0.1', 'hub.test')}/hub`;
      const page = await fixture.load(prefix + fragmentOf('agent', { mailbox: 'team/writer' }));
      await signIn(page, own.token);
      await named(page, 'textbox', 'Input').fill('a story');
      await press(page, 'Send');
      await expectText(named(page, 'region', 'Answer'), 'Once upon a time');
      await named(page, 'link', 'Open the task').click();
      await press(page, 'Copy as curl');
      await expectText(page.getByRole('dialog'), `${prefix}/v1/mailboxes/team%2Fwriter/tasks`);
      await press(page, 'Close');
      await named(page.getByRole('navigation'), 'link', 'Agents').click();
      await page.getByTitle('sent 1 task to team/writer').waitFor();
    } finally {
      await nginx.stop();
    }
  });

  test("a task's page links to its trace and its logs", async () => {
    const links = {
      traceUrl: 'https://traces.test/{traceId}',
      logsUrl: 'https://logs.test/{namespace}?q={mailbox}',
    };
    const http = new HttpClient((await start({ console: links })).embedded.httpPort);
    const { mailbox, id, headers } = (await http.get(`${await http.publish('r&d')}?payload=true`)).json;
    const page = await fixture.load(`http://127.0.0.1:${http.port}/${fragmentOf('task', { mailbox, id })}`);
    const target = (label: string) => named(page, 'link', label).getAttribute('href');
    expect(await target('Trace')).toBe(`https://traces.test/${headers.traceparent.split('-')[1]}`);
    expect(await target('Logs')).toBe('https://logs.test/default?q=r%26d');
  });

  test('a broker without tokens takes a task from its console, but not from another site', async () => {
    const { httpPort } = (await start()).embedded;
    const home = `http://127.0.0.1:${httpPort}/`;
    const page = await fixture.load(home + fragmentOf('agent', { mailbox: 'orders' }));
    await named(page, 'textbox', 'Input').fill('from the console');
    await press(page, 'Send');
    await expectText(named(page, 'region', 'Answer'), 'queued');

    const url = `${home}v1/mailboxes/orders/tasks`;
    const site = await startSite((_request, response) => {
      const form = `<form method="post" enctype="text/plain" action="${url}"><button>Win a prize</button></form>`;
      response.writeHead(200, { 'content-type': 'text/html' }).end(form);
    });
    try {
      const foreign = await fixture.load(site.origin.replace('127.0.0.1', 'other.test'));
      // Unlike the console, this page is meant to contact another origin.
      foreign.removeAllListeners('request').removeAllListeners('console');
      await foreign.evaluate(async (url) => {
        await fetch(url, { method: 'POST', mode: 'no-cors', body: 'from a script' }).catch(() => {});
      }, url);
      const [response] = await Promise.all([
        foreign.waitForResponse((each) => each.request().isNavigationRequest()),
        press(foreign, 'Win a prize'),
      ]);
      expect(response.status()).toBe(403);
    } finally {
      site.close();
    }
    const { json } = await new HttpClient(httpPort).get('/v1/unfinished-tasks');
    expect(json.tasks).toMatchObject([{ payload: { text: 'from the console' } }]);
  });

  test('a search says that the index has a gap after a crash', async () => {
    const broker = await start({ data: { log: 'file' } });
    const files = ['', '-wal'].map((suffix) => join(broker.dir, HISTORY_FILE + suffix));
    const running = files.map((file) => readFileSync(file));
    await broker.stop();
    for (const [index, file] of files.entries()) writeFileSync(file, running[index]);
    await broker.start();
    const page = await fixture.load(`http://127.0.0.1:${broker.embedded.httpPort}/#/tasks`);
    await expectText(
      named(page, 'region', 'Ended'),
      'The search index has a gap, so tasks may be missing that ended',
    );
  });
}
