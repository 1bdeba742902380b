import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import type { Page, Route } from 'playwright-core';
import { PermanentError } from '../../src/client/index.ts';
import type { ConsoleFixture } from './support/fixture.ts';
import { echo } from './support/handlers.ts';
import type { TaskRef } from './support/namespace.ts';
import { Namespace } from './support/namespace.ts';
import { expectText, expectTexts, named, press, retry, rowsOf } from './support/page.ts';
import { tokenOf } from './support/users.ts';

const TASK = '/v1/mailboxes/{mailbox}/tasks/{id}';
const DEAD = '/v1/mailboxes/{mailbox}/dead-letters';
const UNKNOWN = 'may have taken effect';

/** An action whose form is filled in. */
interface Prepared {
  readonly page: Page;
  /** The button that sends the request. */
  readonly button: string;
  /** How often the action has had its effect. */
  readonly effects: () => Promise<number>;
  /** Runs after the lost response, so that a second request could have another effect. */
  readonly meanwhile?: () => Promise<unknown>;
  /** What the page says after the second press. Without it, the page must not offer one. */
  readonly outcome?: string | RegExp;
}

type Action = [name: string, request: string, prepare: (fixture: ConsoleFixture) => Promise<Prepared>];

const ACTIONS: Action[] = [
  [
    'send a task',
    'post /v1/mailboxes/{mailbox}/tasks',
    async (fixture) => {
      const page = await fixture.open('agent', { mailbox: 'orders' });
      await named(page, 'textbox', 'Input').fill('two teas');
      return { page, button: 'Send', effects: unfinished(fixture), outcome: 'Open the task' };
    },
  ],
  [
    'answer',
    `post ${TASK}/input`,
    async (fixture) => {
      const { own } = fixture;
      await own.work('orders', (_task, { ask }) => ask('Milk?', { answer: {} }));
      const task = await own.publish('orders', 'a');
      await own.expectTask(task, { state: 'suspended' });
      const page = await fixture.open('questions');
      await named(page, 'textbox', 'Your answer').fill('Lemon');
      // The question stays on the screen, as it does in an outage.
      await page.route(/unfinished-tasks/, (route) => route.abort());
      const effects = count(own, '/v1/tasks?state=succeeded', 'tasks');
      return { page, button: 'Answer', effects, outcome: 'Sent the answer.' };
    },
  ],
  [
    'cancel',
    `post ${TASK}/cancel`,
    async (fixture) => ({
      page: await dialogOf(fixture, 'task', await fixture.own.publish('orders', 'a'), 'Cancel'),
      button: 'Cancel the task',
      effects: count(fixture.own, '/v1/tasks?state=cancelled', 'tasks'),
      outcome: 'The task had ended already.',
    }),
  ],
  [
    'cancel a selection',
    `post ${TASK}/cancel`,
    async (fixture) => {
      await fixture.own.publish('orders', 'a');
      const page = await selectA(fixture, 'Cancel 1 task');
      const effects = count(fixture.own, '/v1/tasks?state=cancelled', 'tasks');
      return { page, button: 'Cancel 1 task', effects, outcome: '1 had ended already.' };
    },
  ],
  [
    'run again',
    `post ${TASK}/rerun`,
    async (fixture) => {
      const page = await dialogOf(fixture, 'task', await cancelled(fixture), 'Run again');
      const meanwhile = () => reopen(page, 'Run again');
      const outcome = 'Published a new task.';
      return { page, button: 'Run again', effects: unfinished(fixture), meanwhile, outcome };
    },
  ],
  [
    'run a selection again',
    `post ${TASK}/rerun`,
    async (fixture) => {
      await cancelled(fixture);
      const page = await selectA(fixture, 'Run 1 task again');
      const meanwhile = () => reopen(page, 'Run 1 task again');
      const outcome = 'Published 1 new task.';
      return { page, button: 'Run again', effects: unfinished(fixture), meanwhile, outcome };
    },
  ],
  [
    'wake',
    `post ${TASK}/wake`,
    async (fixture) => {
      const { own } = fixture;
      let wakes = 0;
      await own.work('orders', async (_task, { sleep, step }) => {
        for (;;) await sleep(3_600_000).then(() => step('count', () => ++wakes));
      });
      const page = await dialogOf(fixture, 'task', await own.publish('orders', 'a'), 'Wake');
      return { page, button: 'Wake the task', effects: async () => wakes };
    },
  ],
  [
    'run a schedule now',
    `post ${TASK}/run`,
    async (fixture) => {
      const { own } = fixture;
      await own.work('orders', echo);
      const schedule = await own.publish('orders', 'yearly', { repeat: { cron: '0 7 1 7 *' } });
      return {
        page: await dialogOf(fixture, 'task', schedule, 'Run now'),
        button: 'Run now',
        effects: count(own, '/v1/tasks', 'tasks'),
        // A schedule runs at most once in a second.
        meanwhile: () => new Promise((resolve) => setTimeout(resolve, 1000)),
        outcome: 'no further task was created',
      };
    },
  ],
  ...(['Pause', 'Resume'] as const).map((verb): Action => [
    verb.toLowerCase(),
    `post /v1/mailboxes/{mailbox}/${verb.toLowerCase()}`,
    async (fixture) => {
      const { own } = fixture;
      await own.publish('orders', 'a');
      if (verb === 'Resume') await own.http.post('/v1/mailboxes/orders/pause');
      const isPaused = async () => Boolean((await own.get('/v1/mailboxes')).mailboxes[0].paused);
      return {
        page: await dialogOf(fixture, 'mailboxes', {}, verb),
        button: verb,
        effects: async () => Number((await isPaused()) === (verb === 'Pause')),
        outcome: `${verb}d orders.`,
      };
    },
  ]),
  [
    'purge',
    'delete /v1/mailboxes/{mailbox}/tasks',
    async (fixture) => {
      await fixture.own.publish('orders', 'a');
      return {
        page: await dialogOf(fixture, 'mailboxes', {}, 'Purge'),
        button: 'Purge 1 task',
        effects: count(fixture.own, '/v1/tasks?state=cancelled', 'tasks'),
      };
    },
  ],
  [
    'set a throttle',
    'put /v1/throttles/{mailboxes}',
    async (fixture) => {
      await fixture.own.publish('orders', 'a');
      const page = await dialogOf(fixture, 'mailboxes', {}, 'Throttle');
      await page.getByRole('textbox', { name: 'Limits' }).fill('60/1m');
      const effects = count(fixture.own, '/v1/throttles', 'throttles');
      return { page, button: 'Set the throttle', effects, outcome: 'Throttled orders to 60/1m.' };
    },
  ],
  [
    'remove a throttle',
    'delete /v1/throttles/{mailboxes}',
    async (fixture) => {
      await fixture.own.http.get('/v1/throttles/orders?limit=3', { method: 'PUT' });
      const page = await dialogOf(fixture, 'mailboxes', {}, 'Edit');
      const limits = page.getByRole('textbox', { name: 'Limits' });
      await retry(async () => expect(await limits.inputValue()).toBe('3'));
      await limits.clear();
      const left = count(fixture.own, '/v1/throttles', 'throttles');
      const outcome = 'orders has no throttle';
      return { page, button: 'Remove the throttle', effects: async () => 1 - (await left()), outcome };
    },
  ],
  [
    'replay',
    `post ${DEAD}/replay`,
    async (fixture) => {
      const { task, ...failing } = await deadLetter(fixture);
      const page = await dialogOf(fixture, 'task', task, 'Replay');
      return { page, button: 'Replay 1 task', ...failing, outcome: 'already replayed or deleted' };
    },
  ],
  [
    'replay from a step',
    `post ${DEAD}/replay-from-step`,
    async (fixture) => {
      const { task, ...failing } = await deadLetter(fixture);
      const page = await dialogOf(fixture, 'task', task, 'Replay');
      await page.getByLabel('Start from').selectOption('pay');
      await page.getByRole('dialog').getByRole('checkbox').check();
      return { page, button: 'Replay anyway', ...failing };
    },
  ],
  [
    'delete dead letters',
    `delete ${DEAD}`,
    async (fixture) => {
      await deadLetter(fixture);
      const left = count(fixture.own, '/v1/mailboxes/orders/dead-letters', 'tasks');
      return {
        page: await dialogOf(fixture, 'dead-letters', {}, 'Delete all'),
        button: 'Delete 1 task',
        effects: async () => 1 - (await left()),
        outcome: 'already replayed or deleted',
      };
    },
  ],
  [
    'erase',
    'post /v1/erasures',
    async (fixture) => {
      await fixture.own.publish('orders', 'a', { headers: { user: 'ann' } });
      const page = await dialogOf(fixture, 'erasures', {}, 'Erase by header');
      const value = page.getByRole('textbox', { name: /^Value/ });
      await page.getByLabel('Name', { exact: true }).fill('user');
      await value.fill('ann');
      await press(page, 'Count the tasks');
      await expectText(page.getByRole('dialog'), 'Erase 1 task?');
      const meanwhile = async (): Promise<void> => {
        await press(page, 'Back');
        expect(await value.inputValue()).toBe('ann');
      };
      const effects = count(fixture.own, '/v1/erasures', 'erasures');
      return { page, button: 'Erase 1 task', effects, meanwhile };
    },
  ],
  // These two belong together: the second one ends the drain.
  ...(['Drain', 'Cancel drain'] as const).map((verb): Action => [
    verb.toLowerCase(),
    `${verb === 'Drain' ? 'post' : 'delete'} /v1/brokers/{broker}/drain`,
    async (fixture) => {
      const admin = new Namespace('default', fixture.brokers);
      const { id } = (await admin.get('/v1/cluster')).brokers.at(-1);
      if (verb !== 'Drain') await admin.http.post(`/v1/brokers/${id}/drain`);
      const page = await fixture.open('cluster', {}, { namespace: 'default' });
      await press(rowsOf(page, 'Brokers').filter({ hasText: id }), verb);
      const isDraining = async (): Promise<boolean> =>
        (await admin.get('/v1/cluster')).brokers.some(({ draining }) => draining);
      return {
        page,
        button: verb === 'Drain' ? verb : 'Cancel the drain',
        effects: async () => Number((await isDraining()) === (verb === 'Drain')),
        outcome: verb === 'Drain' ? 'Draining' : 'Cancelled the drain',
      };
    },
  ]),
];

/** Every action of the console, with a refusal and with a lost response. */
export function testActions(fixture: ConsoleFixture): void {
  test('the table has every request of the console that changes something', () => {
    const folder = join(import.meta.dirname, '../../console/src');
    const requests = readdirSync(folder, { recursive: true, encoding: 'utf8' })
      .filter((file) => /\.tsx?$/.test(file))
      .flatMap((file) => [
        ...readFileSync(join(folder, file), 'utf8').matchAll(/\(\s*'(post|put|delete)',\s*'?([^',]+)/g),
      ])
      .map(([, method, route]) => `${method} ${route}`);
    expect(new Set(requests)).toEqual(new Set(ACTIONS.map(([, request]) => request)));
  });

  test.each(ACTIONS)('%s: tells the truth, keeps the input and acts once', async (_, request, prepare) => {
    const { page, button, effects, meanwhile, outcome } = await prepare(fixture);
    const dialog = page.getByRole('dialog');
    const form = (await dialog.count()) > 0 ? dialog : page.getByRole('main');
    const fields = form.locator('input, textarea, select');
    const input = () => fields.evaluateAll((all) => all.map((field) => (field as HTMLInputElement).value));
    const entered = await input();
    const expectEffects = (times: number) => retry(async () => expect(await effects()).toBe(times));
    const authorization = `Bearer ${tokenOf('viewer', fixture.own.name)}`;
    try {
      await divertNext(page, request, (route) =>
        route.continue({ headers: { ...route.request().headers(), authorization } }),
      );
      await press(form, button);
      await expectText(form.getByRole('alert'), 'token:viewer');
      expect(await form.textContent()).not.toContain(UNKNOWN);
      expect([await input(), await effects()]).toEqual([entered, 0]);

      await divertNext(page, request, async (route) => {
        await route.fetch();
        await route.abort();
      });
      await press(form, button);
      await expectText(form.getByRole('alert'), UNKNOWN);
      expect(await form.textContent()).not.toContain('has failed for');
      await expectEffects(1);
      expect(await input()).toEqual(entered);

      if (outcome === undefined)
        await expectTexts(form.locator('button:enabled', { hasText: /./ }), ['Back']);
      await meanwhile?.();
      if (outcome === undefined) return;
      await press(form, button);
      await expectText(page.locator('body'), outcome);
      expect(await effects()).toBe(1);
    } finally {
      await page.unrouteAll({ behavior: 'ignoreErrors' });
    }
  });
}

/** Handles the next request of this kind in place of the network. */
async function divertNext(
  page: Page,
  request: string,
  handle: (route: Route) => Promise<void>,
): Promise<void> {
  const [method, template] = request.split(' ') as [string, string];
  const path = new RegExp(`^${template.replaceAll(/\{\w+\}/g, '[^/]+')}$`);
  let isUsed = false;
  await page.route(
    ({ pathname }) => path.test(pathname),
    (route) => {
      if (isUsed || route.request().method() !== method.toUpperCase()) return route.fallback();
      isUsed = true;
      return handle(route);
    },
  );
}

async function dialogOf(
  fixture: ConsoleFixture,
  screen: string,
  query: object,
  button: string,
): Promise<Page> {
  const page = await fixture.open(screen, query);
  await press(page, button);
  await page.getByRole('dialog').waitFor();
  return page;
}

async function selectA(fixture: ConsoleFixture, button: string): Promise<Page> {
  const page = await fixture.open('tasks');
  await named(page, 'checkbox', 'Select a').check();
  await press(page, button);
  await page.getByRole('dialog').waitFor();
  return page;
}

async function reopen(page: Page, button: string): Promise<void> {
  await press(page, 'Back');
  await press(page, button);
}

function count(own: Namespace, path: string, field: string): () => Promise<number> {
  return async () => (await own.get(path))[field].length;
}

function unfinished({ own }: ConsoleFixture): () => Promise<number> {
  return count(own, '/v1/unfinished-tasks', 'tasks');
}

async function cancelled({ own }: ConsoleFixture): Promise<TaskRef> {
  const task = await own.publish('orders', 'a');
  await own.http.post('/v1/mailboxes/orders/tasks/a/cancel');
  await own.expectIds('/v1/tasks', ['a']);
  return task;
}

/** A dead letter that fails again after each replay. */
async function deadLetter({
  own,
}: ConsoleFixture): Promise<{ task: TaskRef } & Pick<Prepared, 'effects' | 'meanwhile'>> {
  let replays = -1;
  await own.work('orders', (_task, { step }) =>
    step('pay', () => Promise.reject(new PermanentError(`declined ${++replays}`))),
  );
  const task = await own.publish('orders', 'a');
  const isDead = () => own.expectIds('/v1/mailboxes/orders/dead-letters', ['a']);
  await isDead();
  return { task, effects: async () => replays, meanwhile: isDead };
}
