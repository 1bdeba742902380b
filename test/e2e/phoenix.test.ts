/** The recipe of docs/guides/tracing.md, with Phoenix. The short form is in test/integration/server/tracing.test.ts. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { expect, test } from '@jest/globals';
import { expectText, fragmentOf, named } from '../console/support/page.ts';
import { Sandbox } from '../release/sandbox.ts';
import { CliProcess } from '../support/brokers/serve.ts';
import { sharedBrowser, startSite } from '../support/browser/browser.ts';
import { HttpClient } from '../support/clients/http-api.ts';
import { pythonOf } from '../support/frameworks/environments.ts';
import { SupportServices } from '../support/frameworks/support-services.ts';
import { until } from '../support/inbox.ts';
import { freePort } from '../support/network/ports.ts';

const GUIDE = readFileSync('docs/guides/tracing.md', 'utf8');
const QUESTION = 'My teapot is broken.';
const browser = sharedBrowser();

test("a task's link opens its prompts and tool arguments in Phoenix", async () => {
  await using open = new AsyncDisposableStack();
  const { dir } = open.use(new Sandbox());
  const launch = (environment: string, args: string[], env: Record<string, string>) =>
    open.adopt(
      new CliProcess(args, env, [pythonOf(environment)]),
      async (each) => void (await each.end('SIGTERM')),
    );
  const [phoenix, http] = [new HttpClient(await freePort()), new HttpClient(await freePort())];
  const viewer = launch('phoenix', ['tools/phoenix/serve.py'], {
    PHOENIX_HOST: '127.0.0.1',
    PHOENIX_PORT: `${phoenix.port}`,
    PHOENIX_WORKING_DIR: join(dir, 'phoenix'),
    PHOENIX_TELEMETRY_ENABLED: 'false',
    PHOENIX_ALLOW_EXTERNAL_RESOURCES: 'false',
  });
  await until(() => viewer.stderr.includes('Uvicorn running') || !viewer.running);
  expect(viewer.stderr).toContain('Uvicorn running');

  const recipe = [/^# telemetry\.py\n(.*?)^```/ms, /^\| Pydantic AI .*`(.+)`/m].map(
    (part) => part.exec(GUIDE)![1],
  );
  writeFileSync(join(dir, 'traced.py'), [...recipe, 'from with_pydantic_ai import app'].join('\n'));
  const exported = GUIDE.replaceAll(':6006', `:${phoenix.port}`).matchAll(/^export (\w+)='?(.+?)'?$/gm);
  const site = open.adopt(await startSite(new SupportServices().listener), (each) => each.close());
  const flags = ['--port=0', `--http-port=${http.port}`, `--data-dir=${dir}/data`, '--local-groups=clerks'];
  const app = launch('pydantic-ai', ['-m', 'agenthub', 'run', join(dir, 'traced.py'), '--dev', ...flags], {
    ...Object.fromEntries(exported.map(([, name, value]) => [name, value])),
    AGENTHUB_COMMAND: resolve('agenthub'),
    PYTHONPATH: resolve('examples/support'),
    OPENAI_BASE_URL: `${site.origin}/v1`,
    OPENAI_API_KEY: 'unused',
    SHOP_URL: site.origin,
  });
  await app.waitForOutput('Console:');

  const path = await http.publish('type:support', QUESTION);
  await until(async () => (await http.get(path)).json.state === 'suspended');
  await http.post(`${path}/input`, 'true', { 'content-type': 'application/json' });
  const stored = async () => (await phoenix.get('/v1/projects/default/spans')).text;
  await until(async () => (await stored()).includes('The money is on its way.'));

  const { mailbox, id } = (await http.get(path)).json;
  const page = await browser.open(`http://127.0.0.1:${http.port}/${fragmentOf('task', { mailbox, id })}`);
  const [trace] = await Promise.all([
    page.context().waitForEvent('page'),
    named(page, 'link', 'Trace').click(),
  ]);
  trace.setDefaultTimeout(0);
  const tree = trace.getByTestId('trace-tree');
  await tree
    .getByText(/^chat /)
    .first()
    .click();
  await expectText(trace.getByRole('tabpanel').last(), QUESTION);
  await tree.getByText('execute_tool look_up_order').first().click();
  await expectText(trace.getByRole('tabpanel').last(), 'A-17');
  expect(await tree.getByText('wait ask').count()).toBe(1);
});
