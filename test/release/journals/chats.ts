/** Chats with `parts`, for the programs in the folder `chat`. Each step calls the test, and emits the chunks that it gets. */
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { expect } from '@jest/globals';
import type { Page } from '../../conformance/chat/page.ts';
import { API } from '../../conformance/chat/page.ts';
import { pythonOf } from '../../support/frameworks/environments.ts';
import { poll } from '../polling.ts';
import type { BrokerProcess, Sandbox } from '../sandbox.ts';
import { record } from '../task-views.ts';
import type { Release, Version } from '../versions.ts';
import { CURRENT } from '../versions.ts';
import { expectReleasedKeys, expectNoReplayWarning } from './checks.ts';
import type { Fetch } from './pages.ts';
import { approve, openPage, reloadedAnswer } from './pages.ts';
import { pythonPath, WorkerProcess } from './worker-process.ts';

export const CHAT_LANGUAGES = ['TypeScript', 'Python'] as const;
type Language = (typeof CHAT_LANGUAGES)[number];

const START = [
  { type: 'start', messageId: 'answer', messageMetadata: { model: 'mock' } },
  { type: 'start-step' },
];
const toolCall = (toolName: string) => ({
  type: 'tool-input-available',
  toolCallId: toolName,
  toolName,
  input: {},
});

const CHUNKS: Readonly<Record<string, object[]>> = {
  plan: [
    ...START,
    { type: 'reasoning-start', id: 'r' },
    { type: 'reasoning-delta', id: 'r', delta: 'Hm 😀' },
    { type: 'reasoning-end', id: 'r', providerMetadata: { mock: { signature: 's' } } },
    { type: 'source-url', sourceId: 's', url: 'https://example.com/' },
    // So large that it is stored in pieces.
    { type: 'file', mediaType: 'image/png', url: `data:image/png;base64,${'AAAA'.repeat(100_000)}` },
    { type: 'data-status', id: 'd', data: 'open' },
    toolCall('search'),
    { type: 'tool-output-error', toolCallId: 'search', errorText: 'No luck.' },
    toolCall('refund'),
    { type: 'tool-approval-question', toolCallId: 'refund', key: 'key' },
  ],
  refund: [
    { type: 'tool-output-available', toolCallId: 'refund', output: { euros: 40 } },
    { type: 'data-status', id: 'd', data: 'paid' },
  ],
  locate: [...START, { ...toolCall('locate'), inBrowser: true }],
};

/** The calls of each chat, which is named after the state in which the release leaves it. */
const CALLS = {
  refunded: ['plan', 'refund', 'save'],
  stopped: ['plan', 'save'],
  located: ['locate', 'save', 'save'],
  inApproval: ['plan', 'refund', 'save'],
  inTool: ['plan', 'refund', 'refund', 'save'],
  inBrowser: ['locate', 'save', 'save'],
};

type Call = { chat: string; name: string; key?: string; task: string; message?: Page['lastMessage'] };

/** Chats that a release begins and this checkout continues. */
export class Chats {
  private readonly release: Release;
  private readonly mailbox: string;
  private readonly calls: Call[] = [];
  /** What a reloaded page has got from the release. */
  private readonly stored = new Map<Page, Page['lastMessage']>();
  private shop = '';
  private port = '';
  private readonly fetch: Fetch = (url, init) =>
    fetch(url.replace(API, `http://127.0.0.1:${this.port}/`), init);
  private readonly pages = Object.fromEntries(
    Object.keys(CALLS).map((id) => [id, openPage(this.fetch, id)]),
  ) as Record<keyof typeof CALLS, Page>;

  constructor(release: Release, mailbox: string) {
    this.release = release;
    this.mailbox = mailbox;
  }

  /** Brings each chat to its state with the SDK of the release, and kills the program. */
  async begin(sandbox: Sandbox, broker: BrokerProcess, language: Language): Promise<void> {
    this.shop = await sandbox.listen((request, response) => {
      void (json(request) as Promise<Call>).then((call) => {
        this.calls.push(call);
        if (call.chat === 'inTool' && this.callsOf(call.chat).length === 2) return;
        response.writeHead(200, { connection: 'close' }).end(JSON.stringify(CHUNKS[call.name] ?? []));
      });
    });
    await using program = await this.start(this.release, broker, language);
    await program.during(this.store(broker));
  }

  /** Checks that the chats read as before, and that the unfinished ones end as those that the release has finished. */
  async expectToContinue(broker: BrokerProcess, language: Language): Promise<void> {
    await using program = await this.start(CURRENT, broker, language);
    await program.during(this.expectAnswers());
    await using hub = await CURRENT.connect(broker.grpc, 'reader');
    for (const [chat, names] of Object.entries(CALLS)) {
      const calls = this.callsOf(chat);
      expect([chat, ...calls.map(({ name }) => name)]).toEqual([chat, ...names]);
      const task = { mailbox: this.mailbox, id: calls[0]!.task };
      await expectReleasedKeys(
        this.release,
        hub,
        task,
        calls.flatMap(({ key }) => key ?? []),
      );
      await expectNoReplayWarning(hub, task);
    }
  }

  private async store(broker: BrokerProcess): Promise<void> {
    const { refunded, stopped, located, inApproval, inTool, inBrowser } = this.pages;
    for (const page of [refunded, stopped, inApproval, inTool])
      await page.sendMessage({ text: 'Refund it.' });
    for (const page of [located, inBrowser]) await page.sendMessage({ text: 'Where am I?' });
    await approve(refunded);
    await locate(located);
    await this.fetch(`${API}stopped/stream`, { method: 'DELETE' });
    // This request fails when the program is killed.
    approve(inTool).catch(() => {});
    await poll(() => Promise.resolve(['inTool', 'stopped'].every((chat) => this.callsOf(chat).length === 2)));
    // The cleanup of the stopped turn must not be cut off.
    await using hub = await this.release.connect(broker.grpc, 'reader');
    await record(hub, { mailbox: this.mailbox, id: this.callsOf('stopped')[1]!.task });
    for (const page of [refunded, stopped, located, inApproval, inBrowser])
      this.stored.set(page, await reloadedAnswer(this.fetch, page));
  }

  private async expectAnswers(): Promise<void> {
    const { refunded, located, inApproval, inTool, inBrowser } = this.pages;
    expect(refunded.lastMessage!.parts.map(({ type }) => type).join(' ')).toBe(
      'step-start reasoning source-url file data-status tool-search tool-refund text',
    );
    expect(located.answer.at(-1)).toBe('You are in Rome.');
    for (const [page, answer] of this.stored) {
      expect(answer).toMatchObject({ id: 'answer', metadata: { model: 'mock' } });
      expect(await reloadedAnswer(this.fetch, page)).toEqual(answer);
    }
    await approve(inApproval);
    await locate(inBrowser);
    for (const [page, finished] of [
      [inApproval, refunded],
      [inTool, refunded],
      [inBrowser, located],
    ] as const) {
      const answers = [await reloadedAnswer(this.fetch, page), this.callsOf(page.id).at(-1)!.message];
      if (page !== inTool) answers.push(page.lastMessage);
      for (const answer of answers)
        expect(withoutApprovalIds(answer)).toEqual(withoutApprovalIds(finished.lastMessage));
    }
  }

  private callsOf(id: string): Call[] {
    return this.calls.filter(({ chat }) => chat === id);
  }

  private async start(sdk: Version, { grpc }: BrokerProcess, language: Language): Promise<WorkerProcess> {
    const main = join(import.meta.dirname, 'chat/main');
    const command =
      language === 'Python'
        ? [pythonOf('python'), `${main}.py`]
        : [process.execPath, `${main}.ts`, sdk.path('src/client')];
    const program = new WorkerProcess([...command, this.shop, this.mailbox], {
      AGENTHUB_BROKER_ADDR: grpc,
      PYTHONPATH: pythonPath(sdk),
    });
    await program.during(poll(() => Promise.resolve(program.stdout.endsWith('\n'))));
    this.port = program.stdout.trim();
    return program;
  }
}

async function locate(page: Page): Promise<void> {
  await page.addToolOutput({ tool: 'locate', toolCallId: 'locate', output: 'Rome' });
  await page.sendMessage();
}

/** Those ids name their task. */
function withoutApprovalIds(message: unknown): unknown {
  return JSON.parse(JSON.stringify(message), (name, value: object) =>
    name === 'approval' ? { ...value, id: '' } : value,
  );
}
