/** Released Python workers begin journals in replay version 1, and this checkout reads and ends them. */
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import type { Hub, TaskRef } from '../../src/client/index.ts';
import { NO_TELEMETRY, pythonOf } from '../support/frameworks/environments.ts';
import { pythonPath, WorkerProcess } from './journals/worker-process.ts';
import { poll, whenAvailable } from './polling.ts';
import type { BrokerProcess } from './sandbox.ts';
import { Sandbox, TIMEOUT_MS } from './sandbox.ts';
import { end, events } from './task-views.ts';
import type { Version } from './versions.ts';
import { CURRENT, RELEASES } from './versions.ts';

jest.setTimeout(TIMEOUT_MS);

const MAILBOXES = ['waits', 'errors', 'branches', 'refused', 'suspends', 'parent'];

const taskIn = (mailbox: string): TaskRef => ({ mailbox, id: 'task' });

function startWorker(sdk: Version, { grpc }: BrokerProcess): WorkerProcess {
  const program = join(import.meta.dirname, 'journals/python/version_1.py');
  const env = { ...NO_TELEMETRY, AGENTHUB_BROKER_ADDR: grpc, PYTHONPATH: pythonPath(sdk) };
  return new WorkerProcess([pythonOf('python'), program, sdk === CURRENT ? 'after' : 'before'], env);
}

/** The number of the question "go on?", once the task has asked it after the event `after`. */
async function untilAsked(hub: Hub, mailbox: string, after = 0): Promise<number> {
  for await (const event of hub.events(taskIn(mailbox)))
    if (event.kind === 'question' && event.number > after && event.content.text() === 'go on?')
      return event.number;
  throw new Error(`the task in ${mailbox} has ended without its question`);
}

describe.each([
  ['0.3.0', []],
  ['0.8.0', ['--cluster-feature-level', '4']],
])('a Python task that release %s has begun with the flags %j', (version, flags) => {
  const release = RELEASES.find((each) => each.version === version)!;
  const sandbox = new Sandbox();
  const questions = new Map<string, number>();
  let hub: Hub;
  let worker: WorkerProcess;
  let holdAtLevel6: unknown;

  const infoIn = (mailbox: string) =>
    whenAvailable(() => hub.getTask({ ...taskIn(mailbox), includeHistory: true }));
  const answer = (mailbox: string, value: unknown, question = questions.get(mailbox)!) =>
    hub.answer(taskIn(mailbox), value, { question });

  async function resultIn(mailbox: string): Promise<unknown> {
    const result = await worker.during(end(hub, taskIn(mailbox)));
    return result.error || result.json();
  }

  beforeAll(async () => {
    const released = await sandbox.serve(release.cli, ...flags);
    {
      await using requester = await release.connect(released.grpc, 'requester');
      // A step gets no more tries than its task has attempts.
      for (const to of MAILBOXES)
        await requester.publish({ to, id: 'task', maxAttempts: to === 'errors' ? 2 : 1, retain: true });
      for (const value of [1, 2]) await requester.answer(taskIn('waits'), value, { name: 'early' });
      await using first = startWorker(release, released);
      for (const to of MAILBOXES) questions.set(to, await first.during(untilAsked(requester, to)));
    }
    await released.stop('SIGTERM');

    const pinned = await sandbox.serve(CURRENT.cli, '--cluster-feature-level', '6');
    hub = await CURRENT.connect(pinned.grpc, 'requester');
    {
      await using early = startWorker(CURRENT, pinned);
      await answer('suspends', true);
      await early.during(poll(async () => (await infoIn('suspends'))!.hold !== undefined));
      holdAtLevel6 = (await infoIn('suspends'))!.hold;
    }
    await hub.close();
    await pinned.stop('SIGTERM');

    const upgraded = await sandbox.serve(CURRENT.cli);
    hub = await CURRENT.connect(upgraded.grpc, 'requester');
    worker = startWorker(CURRENT, upgraded);
  });

  afterAll(() => hub?.close());

  test('keeps its sleep, early input, timeout and answer, and repeats no output', async () => {
    await answer('waits', true);
    expect(await resultIn('waits')).toEqual(['before', 1, 'before', true, 2, 'after']);
    const chunks = (await events(hub, taskIn('waits'))).flatMap((event) =>
      event.kind === 'output' ? event.content.text() : [],
    );
    expect(chunks.join('')).toBe('Hello. Step. Asking. Thanks. Bye.');
    expect((await hub.steps(taskIn('waits'))).map(({ kind, state }) => `${kind} ${state}`)).toEqual([
      ...['sleep succeeded', 'step succeeded', 'receive succeeded', 'ask timedOut', 'step succeeded'],
      ...['ask succeeded', 'sleep succeeded', 'receive succeeded', 'step succeeded'],
    ]);
    expect((await infoIn('waits'))!.replayWarnings).toEqual([]);
  });

  test('keeps the error that it has caught, and retries its new steps', async () => {
    await answer('errors', true);
    expect(await resultIn('errors')).toEqual(['before', 'before', ['after', 'after']]);
  });

  test('gives each branch its own results, also beside a new call', async () => {
    await answer('branches', true);
    expect(await resultIn('branches')).toEqual(['ann before', 'bob before']);
  });

  test('asks again if its type refuses the answer', async () => {
    await answer('refused', { by: 'bob' });
    const again = await worker.during(untilAsked(hub, 'refused', questions.get('refused')));
    await answer('refused', { by: 'ann' }, again);
    expect(await resultIn('refused')).toEqual(['before', 'ann']);
  });

  test('keeps the calls in the callback of a request', async () => {
    await answer('parent', true);
    expect(await resultIn('parent')).toEqual(['before', true]);
  });

  test('is held below level 7, and then gets the answer to `suspend`', async () => {
    expect(holdAtLevel6).toMatchObject({
      reason:
        "the task's journal has replay version 1, which this SDK continues only at feature level 7; upgrade all brokers, and raise cluster.featureLevel if it is set",
    });
    expect(await resultIn('suspends')).toEqual(['before', true]);
  });
});
