import { once } from 'node:events';
import { afterAll, afterEach, beforeAll } from '@jest/globals';
import type { ConnectOptions, Handler, Hub, TaskRef, TaskState } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { shardOf } from '../../../src/core/mailbox-name.ts';
import { Inbox, until } from '../../support/inbox.ts';
import type { Deployment } from '../deployment.ts';
import { addressOf } from '../keys/fixture.ts';

/** The limits of the deployment's trees. */
export const LIMITS = { treeDepth: 4, childrenPerTask: 8, treeTasks: 20 };

/** The clients and new mailboxes of one test. With three brokers, the two mailboxes have different owners. */
export interface Scene {
  readonly requester: Hub;
  readonly workers: Hub;
  readonly parent: string;
  readonly child: string;
}

/** A deployment that tests share. Its clients are closed after each test. */
export interface SubtasksFixture {
  readonly deployment: Deployment;
  scene(options?: ConnectOptions): Promise<Scene>;
  /** Connects another client; by default to the broker of the workers. */
  connect(options?: ConnectOptions): Promise<Hub>;
}

/** Registers the hooks that start and remove the deployment of the enclosing block. */
export function subtasksFixture(deploy: () => Promise<Deployment>): SubtasksFixture {
  let deployment: Deployment;
  let childCount = 0;
  const hubs: Hub[] = [];
  beforeAll(async () => {
    deployment = await deploy();
  });
  afterEach(async () => {
    await Promise.all(hubs.splice(0).map((hub) => hub.close({ graceMs: 0 })));
  });
  afterAll(() => deployment.remove());

  function childMailbox(): string {
    const shards = deployment.near.broker.owners.map(({ shard }) => shard);
    for (;;) {
      const mailbox = `type:child-${childCount++}`;
      if (shards.includes(shardOf(mailbox, 6))) return mailbox;
    }
  }

  const fixture: SubtasksFixture = {
    get deployment() {
      return deployment;
    },
    async scene(options) {
      return {
        requester: await fixture.connect({ ...options, address: addressOf(deployment.near) }),
        workers: await fixture.connect(options),
        parent: `type:${deployment.name('parent')}`,
        child: childMailbox(),
      };
    },
    async connect(options) {
      const hub = await connect({ address: addressOf(deployment.far), env: {}, logger: false, ...options });
      hubs.push(hub);
      return hub;
    },
  };
  return fixture;
}

/** A call of a handler, which runs until it is aborted or the test finishes it. */
export interface HeldRun extends TaskRef {
  readonly aborted: Promise<unknown>;
  finish(result?: string): void;
}

/** A handler whose calls the test controls. */
export function heldHandler(): { readonly handler: Handler; readonly runs: Inbox<HeldRun> } {
  const runs = new Inbox<HeldRun>();
  const handler: Handler = ({ mailbox, id }, { signal }) => {
    const aborted = once(signal, 'abort');
    return Promise.race([aborted, new Promise((finish) => runs.push({ mailbox, id, aborted, finish }))]);
  };
  return { handler, runs };
}

/** Waits until a task has a state. Lookups may fail meanwhile, as they do during a restart. */
export function untilState(hub: Hub, { mailbox, id }: TaskRef, state: TaskState): Promise<void> {
  return until(async () => (await hub.getTask({ mailbox, id }).catch(() => undefined))?.state === state);
}

/** Waits until the tasks of a tree have these states, in depth-first order. */
export function untilTree(
  hub: Hub,
  { mailbox, id }: TaskRef,
  ...states: readonly TaskState[]
): Promise<void> {
  return until(async () => {
    const tree = await hub.taskTree({ mailbox, id }).catch(() => undefined);
    return tree?.tasks.map(({ state }) => state).join() === states.join();
  });
}
