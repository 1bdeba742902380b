import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { expect, test } from '@jest/globals';
import type { ReceivedTask, TaskInput } from '../../src/client/index.ts';
import { upload } from '../../src/client/index.ts';
import { Inbox } from '../support/inbox.ts';
import type { ConsoleFixture } from './support/fixture.ts';
import { expectText, expectTexts, press, visit } from './support/page.ts';

const MAILBOX = "team/o'brien 100%";
const QUOTES = `@it's "$(echo run)" \`echo run\` $HOME \\n !! %41 & é\nsecond line\n`;

const TASKS: Readonly<Record<string, TaskInput>> = {
  quotes: {
    payload: QUOTES,
    type: "it's",
    contextId: 'a&b=c #[1-2] {x,y}',
    priority: 'high',
    maxAttempts: 2,
    headers: { note: `a=b, '$HOME'` },
    serialKey: '$key',
  },
  controls: { payload: 'nul \0 escape \u001b[2J return \r bidi \u202e' },
  bytes: { payload: Uint8Array.from({ length: 256 }, (_, byte) => byte), contentType: 'image/png' },
  numbers: {
    payload: '{"id":12345678901234567890,"price":1.10,"far":1e400}',
    contentType: 'application/json',
  },
  empty: { payload: undefined },
};

/** The action "Copy as curl". */
export function testCurl(fixture: ConsoleFixture): void {
  test('the copied curl command publishes the same task, whatever its payload', async () => {
    const { own } = fixture;
    const received = new Inbox<ReceivedTask>();
    await own.work(MAILBOX, (task) => received.push(task));
    const page = await fixture.open('questions');
    await page.context().grantPermissions(['clipboard-read', 'clipboard-write']);

    for (const [id, input] of Object.entries(TASKS)) {
      const task = await own.publish(MAILBOX, id, input);
      const original = await received.next();
      await visit(page, 'task', task);
      await expectTexts(page.getByRole('heading', { level: 1 }), [id]);
      await press(page, 'Copy as curl');
      const dialog = page.getByRole('dialog');
      await press(dialog, 'Copy');
      await expectText(dialog.getByRole('status'), 'Copied');
      const command = await page.evaluate(() => navigator.clipboard.readText());
      await press(dialog, 'Close');

      expect(command).not.toContain(own.token);
      expect(command).not.toMatch(/[^\P{C}\n]/u);
      const env = { PATH: process.env['PATH'], AGENTHUB_TOKEN: own.token };
      const { stdout } = await promisify(execFile)('sh', ['-c', command], { env });
      expect(JSON.parse(stdout)).toEqual({ mailbox: MAILBOX, id: expect.any(String) });
      const copy = await received.next();
      expect(contentOf(copy)).toEqual(contentOf(original));
      // The document of an unfinished task has the broker's default, which the command then names.
      if (input.maxAttempts) expect(copy.maxAttempts).toBe(input.maxAttempts);
    }
  });

  test('a task with an uploaded payload shows its download path instead of a curl command', async () => {
    const task = await fixture.own.publish('uploads', 'uploaded', { payload: upload(Buffer.from('pages')) });
    const page = await fixture.open('questions');
    await visit(page, 'task', task);
    await page.getByText('GET /v1/mailboxes/uploads/tasks/uploaded/payload').waitFor();
    expect(await page.getByRole('button', { name: 'Copy as curl' }).count()).toBe(0);
  });
}

function contentOf({
  payload,
  contentType,
  type,
  contextId,
  priority,
  headers,
  serialKey,
}: ReceivedTask): object {
  return {
    payload: Buffer.from(payload).toString('latin1'),
    contentType,
    type,
    contextId,
    priority,
    headers,
    serialKey,
  };
}
