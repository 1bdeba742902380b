/** What only the Python SDK stores, from level 6 on. A release begins each task, and this checkout ends it. */
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import type { Hub, TaskRef } from '../../src/client/index.ts';
import { Admin } from '../../src/client/index.ts';
import { NO_TELEMETRY, pythonOf } from '../support/frameworks/environments.ts';
import { casesOf, IS_FULL_FORM } from '../support/full-form.ts';
import { pythonPath, WorkerProcess } from './journals/worker-process.ts';
import { poll, whenAvailable } from './polling.ts';
import type { BrokerProcess } from './sandbox.ts';
import { Sandbox, TIMEOUT_MS } from './sandbox.ts';
import { end, untilState } from './task-views.ts';
import type { Version } from './versions.ts';
import { CURRENT, RELEASES, testedReleases } from './versions.ts';

jest.setTimeout(TIMEOUT_MS);

/** A program in journals/python, with a handler for each mailbox. */
interface Program {
  readonly file: string;
  readonly environment: string;
  readonly mailboxes: readonly string[];
  readonly maxAttempts?: number;
}

const STORED_STEPS: Program = {
  file: 'stored_steps.py',
  environment: 'python',
  mailboxes: ['rows', 'patches', 'hooks', 'large_deps', 'checkpoints'],
};
const VALIDATORS: Program = {
  file: 'validators.py',
  environment: 'pydantic-ai',
  mailboxes: ['rejected', 'changed_type', 'converted'],
};
const TIMEOUTS: Program = { file: 'timeouts.py', environment: 'pydantic-ai', mailboxes: ['timed_out'] };

const taskIn = (mailbox: string): TaskRef => ({ mailbox, id: 'task' });

/** Before the tests, runs a task in each mailbox on the release until it asks, and upgrades the broker and the worker. */
function upgradeFrom(
  release: Version,
  { file, environment, mailboxes, maxAttempts = 1 }: Program,
  ...flags: string[]
) {
  const sandbox = new Sandbox();
  let hub: Hub;
  let worker: WorkerProcess;

  function startWorker(sdk: Version, { grpc }: BrokerProcess, when: 'before' | 'after'): WorkerProcess {
    const command = [pythonOf(environment), join(import.meta.dirname, 'journals/python', file), when];
    const env = { ...NO_TELEMETRY, AGENTHUB_BROKER_ADDR: grpc, PYTHONPATH: pythonPath(sdk) };
    return new WorkerProcess(command, env);
  }

  beforeAll(async () => {
    const released = await sandbox.serve(release.cli, ...flags);
    {
      await using requester = await release.connect(released.grpc, 'requester');
      await using first = startWorker(release, released, 'before');
      for (const to of mailboxes) {
        await requester.publish({ to, id: 'task', maxAttempts, backoffMs: 1, retain: true });
        await first.during(untilState(requester, taskIn(to), 'suspended'));
      }
    }
    await released.stop('SIGTERM');
    const upgraded = await sandbox.serve(CURRENT.cli);
    hub = await CURRENT.connect(upgraded.grpc, 'requester');
    worker = startWorker(CURRENT, upgraded, 'after');
  });

  afterAll(() => hub?.close());

  return {
    hub: (): Hub => hub,
    async finish(mailbox: string): Promise<unknown> {
      await hub.answer(taskIn(mailbox), true);
      const result = await worker.during(end(hub, taskIn(mailbox)));
      return result.error || result.json();
    },
    async recordsIn(mailbox: string): Promise<string> {
      const steps = await whenAvailable(() => hub.steps(taskIn(mailbox)));
      return steps.map(({ result }) => result?.text()).join();
    },
    infoIn: (mailbox: string) =>
      whenAvailable(() => hub.getTask({ ...taskIn(mailbox), includeHistory: true })),
  };
}

const since = (version: string) => testedReleases(6).filter((release) => release.isAtLeast(version));

describe.each(since('0.5.0'))('the Python steps of $name', (release) => {
  const { hub, finish, recordsIn } = upgradeFrom(release, STORED_STEPS);

  test('restore saved, changed and new rows of SQLModel', async () => {
    expect(await finish('rows')).toMatchObject([
      { note: 'before', isSaved: true, isChanged: false },
      { note: 'before', isSaved: true, isChanged: true },
      { note: 'before', isSaved: false },
    ]);
  });

  test('apply the patches of a state', async () => {
    expect(await recordsIn('patches')).toContain('"state-patch"');
    expect(await finish('patches')).toEqual(['.'.repeat(2000), 'a before', 'b before', 'c before']);
  });

  test('call a hook again that has filled the deps, and keep its decision', async () => {
    expect(await finish('hooks')).toEqual(['yes', 'before']);
  });

  // Release 0.5.0 has stored only the hashes of samples.
  if (release.isAtLeast('0.6.0'))
    test('tell runs apart by the hashes of their large deps', async () => {
      expect(await finish('large_deps')).toEqual({ a: 'a before', b: 'b before' });
    });

  test('are not replayed if they have saved a checkpoint', async () => {
    expect(await finish('checkpoints')).toContain('a bug');
    const request = { mailbox: 'checkpoints', taskIds: ['task'], step: 'graph' };
    expect(await hub().call(Admin.method.replayFromStep, request)).toMatchObject({
      skipped: [{ reason: expect.stringContaining('saved state') }],
    });
  });
});

describe.each(since('0.7.0'))('the validators of $name', (release) => {
  const { hub, finish, recordsIn, infoIn } = upgradeFrom(release, VALIDATORS);

  test('keep a tool call rejected that is now valid', async () => {
    expect(await recordsIn('rejected')).toContain('"rejected"');
    expect(await finish('rejected')).toMatchObject([[{ msg: 'Value error, That is taken.' }], '10 before']);
    expect((await infoIn('rejected'))!.replayWarnings).toEqual([]);
  });

  test('hold a task whose output type has changed', async () => {
    expect(await recordsIn('changed_type')).toContain('"schema"');
    await hub().answer(taskIn('changed_type'), true);
    await poll(async () => (await infoIn('changed_type'))!.hold !== undefined);
    expect(await recordsIn('changed_type')).not.toContain('after');
    expect((await infoIn('changed_type'))!.replayWarnings).toMatchObject([
      { kind: 'held', message: expect.stringContaining('no longer valid') },
    ]);
  });

  test('keep the warning for a result that its type converts again, and that result', async () => {
    expect((await infoIn('converted'))!.replayWarnings).toMatchObject([{ kind: 'converted' }]);
    expect(await finish('converted')).toBe(5);
    expect((await infoIn('converted'))!.replayWarnings).toMatchObject([{ kind: 'converted' }]);
  });
});

describe.each(since('0.8.0'))('an agent of $name', (release) => {
  const { hub, finish } = upgradeFrom(release, TIMEOUTS);

  test('that has timed out does so again', async () => {
    expect((await hub().steps(taskIn('timed_out'))).map(({ name }) => name)).toContain('timed-out');
    expect(await finish('timed_out')).toEqual(['fallback before']);
  });
});

const RELEASE_0_8 = RELEASES.find(({ version }) => version === '0.8.0')!;
const AGENTS = [
  { file: 'inferred_pydantic_ai.py', environment: 'pydantic-ai' },
  { file: 'inferred_openai_agents.py', environment: 'openai-agents' },
  { file: 'inferred_langchain.py', environment: 'langchain' },
];
const WITH_VERSION_1 = ['--cluster-feature-level', '4'];

// In the short form, each adapter has one of the next two suites.
describe.each(casesOf(AGENTS, ({ environment }) => environment !== 'pydantic-ai'))(
  'an agent in $environment that release 0.8.0 has begun without `defaults`',
  (program) => {
    const { finish, recordsIn, infoIn } = upgradeFrom(RELEASE_0_8, {
      ...program,
      mailboxes: ['large', 'hook_has_passed', 'hook_has_failed', 'hook_was_caught'],
      maxAttempts: 2,
    });

    test('finds its steps by the whole of its large deps, and patches the state that was stored whole', async () => {
      expect(await recordsIn('large')).not.toContain('"state-patch"');
      const notes = (name: string) => ['before', 'before', 'after', 'after'].map((when) => `${name} ${when}`);
      expect(await finish('large')).toEqual({ a: notes('a'), b: notes('b') });
      expect(await recordsIn('large')).toContain('"state-patch"');
      expect((await infoIn('large'))!.replayWarnings).toEqual([]);
    });

    test('continues after a hook whose refusal was retried', async () => {
      const warnings = [{ kind: 'discarded', message: expect.stringContaining('was retried') }];
      expect((await infoIn('hook_has_passed'))!.replayWarnings).toMatchObject(warnings);
      expect(await finish('hook_has_passed')).toEqual(['before', 'before']);
      expect((await infoIn('hook_has_passed'))!.replayWarnings).toMatchObject(warnings);
    });

    test('calls a hook again whose error has ended an attempt', async () => {
      expect(await finish('hook_has_failed')).toEqual(['after', 'after']);
    });

    test('keeps the error of a hook that the handler has caught', async () => {
      expect(await finish('hook_was_caught')).toEqual(['refused', 'fallback before']);
    });
  },
);

describe.each(casesOf(AGENTS, ({ environment }) => environment === 'pydantic-ai'))(
  'an agent in $environment that has begun in replay version 1',
  (program) => {
    const { hub, finish } = upgradeFrom(
      RELEASE_0_8,
      { ...program, mailboxes: ['three_runs'] },
      ...WITH_VERSION_1,
    );

    test('keeps the keys of its runs, and gets no steps for its hooks, also in a further run', async () => {
      expect(await finish('three_runs')).toEqual(
        ['before', 'before', 'after'].flatMap((when) => [when, when]),
      );
      const steps = (await hub().steps(taskIn('three_runs'))).filter(({ kind }) => kind === 'step');
      const run = ['model', 'tool:note', 'model', 'tool:note', 'model'];
      expect(steps.map(({ name }) => name)).toEqual([...run, ...run, ...run]);
    });
  },
);

describe('a deep agent that has begun in replay version 1', () => {
  if (!IS_FULL_FORM) return;
  const program = { file: 'deep_agent.py', environment: 'langchain', mailboxes: ['delegates'] };
  const { hub, finish } = upgradeFrom(RELEASE_0_8, program, ...WITH_VERSION_1);

  test('keeps the names of its steps, and gets no steps for the tools of its sub-agent, also in a further run', async () => {
    expect(await finish('delegates')).toEqual(['before', 'after']);
    const steps = (await hub().steps(taskIn('delegates'))).filter(({ kind }) => kind === 'step');
    const run = ['modelNone', 'model:general-purpose', 'model:general-purpose', 'tool:task', 'modelNone'];
    expect(steps.map(({ name }) => name)).toEqual([...run, ...run]);
  });
});
