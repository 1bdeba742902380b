import type { MessageInitShape } from '@bufbuild/protobuf';
import { create } from '@bufbuild/protobuf';
import { timestampFromMs } from '@bufbuild/protobuf/wkt';
import { afterAll, afterEach, beforeAll, describe, expect, test } from '@jest/globals';
import type { ConnectOptions, Hub, ReceivedTask, TaskContext, TaskEvent } from '../../src/client/index.ts';
import { connect, PermanentError } from '../../src/client/index.ts';
import { Admin } from '../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { Broker, TaskState, WaitCause } from '../../src/wire/gen/agenthub/v1/broker_pb.ts';
import type { HelloSchema } from '../../src/wire/gen/agenthub/v1/session_pb.ts';
import { CancelOutcome } from '../../src/wire/gen/agenthub/v1/session_pb.ts';
import type { TaskSchema } from '../../src/wire/gen/agenthub/v1/task_pb.ts';
import { Outcome, Priority } from '../../src/wire/gen/agenthub/v1/task_pb.ts';
import {
  Priority as BusPriority,
  TaskMessageSchema,
  TaskProgressSchema,
  TaskResultSchema,
  TaskStatus,
} from '../../src/wire/gen/eventbus/eventbus_pb.ts';
import { silent } from '../../src/std/logger.ts';
import { systemClock } from '../../src/std/system.ts';
import { leaseHashOf } from '../../src/wire/native/frames/lease.ts';
import { Agent } from '../support/clients/agent.ts';
import type { Settings, TestBroker } from '../support/brokers/broker.ts';
import { until } from '../support/inbox.ts';
import type { EventBusTask } from '../support/clients/program.ts';
import { Program } from '../support/clients/program.ts';
import { startProxy } from '../support/network/proxy.ts';
import { describeStreams, STREAM_LIMITS } from './behaviour-streams.ts';
import type { Deployment } from './deployment.ts';

type TaskInit = MessageInitShape<typeof TaskSchema>;

/** The settings of all deployments. */
export const SETTINGS: Settings = {
  shards: 6,
  session: { heartbeatMs: '500ms', timeoutMs: '60s', graceMs: '60s' },
  delivery: { backoffInitialMs: '0', backoffMaxMs: '1m', throttles: 'type:throttled-*=1' },
  limits: { mailboxDepth: 1000, taskBytes: '64KiB', ...STREAM_LIMITS },
};

/** Tests the guarantees that clients get from every kind of deployment. */
export function describeBehaviour(what: string, deploy: () => Promise<Deployment>): void {
  describe(what, () => {
    let deployed: Deployment | undefined;
    const hubs: Hub[] = [];
    const agents: Agent[] = [];
    const closing: (() => unknown)[] = [];

    beforeAll(async () => {
      deployed = await deploy();
    }, 60_000);

    afterEach(async () => {
      await Promise.all(hubs.splice(0).map((hub) => hub.close({ graceMs: 0 })));
      for (const agent of agents) agent.send({ goodbye: true });
      await Promise.all(agents.splice(0).map(({ status }) => status));
      await Promise.all(closing.splice(0).map((close) => close()));
      // Agents that are still attached would receive the broadcasts of the next test.
      await until(() => d().brokers.every(({ broker }) => broker.sessions.size === 0));
    });

    afterAll(() => deployed?.remove());

    const d = (): Deployment => {
      if (!deployed) throw new Error('nothing is deployed');
      return deployed;
    };
    const address = ({ embedded }: TestBroker): string => `127.0.0.1:${embedded.grpcPort}`;
    const hubAt = async (at: string, options: ConnectOptions = {}): Promise<Hub> => {
      const hub = await connect({ address: at, ...options });
      hubs.push(hub);
      return hub;
    };
    const connectRequester = (agent = d().name('asker')): Promise<Hub> => hubAt(address(d().near), { agent });
    const worker = (): Promise<Hub> => hubAt(address(d().far));
    const agentAt = async (
      broker: TestBroker,
      hello: MessageInitShape<typeof HelloSchema> = {},
    ): Promise<Agent> => {
      const agent = await Agent.connect(broker, hello);
      agents.push(agent);
      return agent;
    };
    const attached = async (broker: TestBroker, mailbox: string, window = 100): Promise<Agent> => {
      const agent = await agentAt(broker);
      expect((await agent.attach(1, mailbox, { window })).code).toBe(0);
      return agent;
    };
    const taskOf = async (mailbox: string, taskId: string) =>
      (await d().near.call(Broker.method.getTask, { mailbox, taskId })).task;
    /** The state of a task. An acknowledged task is in the log, but the owner may not have read it yet. */
    const stateOf = async (mailbox: string, taskId: string): Promise<TaskState | undefined> =>
      (await taskOf(mailbox, taskId).catch(() => undefined))?.state;
    const untilState = (mailbox: string, taskId: string, state: TaskState): Promise<void> =>
      until(async () => (await stateOf(mailbox, taskId)) === state);

    describe('delivery', () => {
      test('a request reaches its worker, and the requester receives progress and the result', async () => {
        const [name, self] = [d().name('greeter'), d().name('planner')];
        const progressSeen = Promise.withResolvers<void>();
        await (
          await worker()
        ).work(
          name,
          async (task, context) => {
            context.progress(50, 'thinking', { half: true });
            await progressSeen.promise;
            return { hello: task.json<{ name: string }>()?.name, by: task.headers['tenant'] };
          },
          { agent: name },
        );
        const progress: unknown[] = [];
        const result = await (
          await connectRequester(self)
        ).request(
          { to: name, payload: { name: 'Ada' }, headers: { tenant: 'x' }, contextId: 'c' },
          {
            onProgress: ({ percent, message, json }) => {
              progress.push([percent, message]);
              expect(json).toBeDefined();
              progressSeen.resolve();
            },
          },
        );
        expect(result.json()).toEqual({ hello: 'Ada', by: 'x' });
        expect(result).toMatchObject({
          executor: name,
          requester: self,
          attempts: 1,
          contextId: 'c',
          outcome: 'succeeded',
        });
        expect(progress).toEqual([[50, 'thinking']]);
      });

      test('agents that share a connection each receive only their own tasks', async () => {
        const [one, other] = [await worker(), await connectRequester()];
        const names = Array.from({ length: 40 }, (_, index) => `many-${index}`);
        await Promise.all(names.map((name) => one.work(name, (task) => `${name} did ${task.text()}`)));
        const results = await Promise.all(names.map((to) => other.request({ to, payload: to })));
        expect(results.map((result) => result.text())).toEqual(names.map((name) => `${name} did ${name}`));
      });

      test('workers at any broker compete for tasks within their concurrency, and no task runs twice', async () => {
        const capability = d().name('job');
        const seen: string[] = [];
        let max = 0;
        for (const [index, broker] of [...d().brokers, d().near, d().far].entries()) {
          let running = 0;
          const work = async ({ id }: { id: string }): Promise<string> => {
            max = Math.max(max, ++running);
            await new Promise((resolve) => setImmediate(resolve));
            running--;
            seen.push(id);
            return `${index}`;
          };
          await (await hubAt(address(broker))).work(`type:${capability}`, work, { concurrency: 4 });
        }
        const hub = await connectRequester();
        const results = await Promise.all(Array.from({ length: 300 }, () => hub.request({ capability })));
        expect(new Set(results.map((result) => result.text())).size).toBe(d().brokers.length + 2);
        expect(new Set(seen).size).toBe(300);
        expect(seen).toHaveLength(300);
        expect(max).toBeLessThanOrEqual(4);
      });

      test('a listener receives copies of the tasks that a worker receives', async () => {
        const name = d().name('heard');
        const copies: string[] = [];
        await (await connectRequester()).listen(name, (task) => copies.push(task.text()));
        await (await worker()).work(name, (task) => task.text().toUpperCase());
        const hub = await connectRequester();
        const results = await Promise.all(['a', 'b'].map((payload) => hub.request({ to: name, payload })));
        expect(results.map((result) => result.text())).toEqual(['A', 'B']);
        await until(() => copies.length === 2);
        expect(copies.sort()).toEqual(['a', 'b']);
      });

      test('tasks are delivered in order of acceptance, and removed when they are settled', async () => {
        const to = d().name('sink');
        const hub = await connectRequester();
        const ids = Array.from({ length: 1000 }, (_, index) => `t${index}`);
        for (let from = 0; from < ids.length; from += 50)
          await hub.publishBatch(ids.slice(from, from + 50).map((id) => ({ id, to, requester: '' })));
        const agent = await attached(d().far, to, 2000);
        const deliveries = await agent.deliveries.take(ids.length);
        expect(deliveries.map(({ task }) => task?.id)).toEqual(ids);
        for (const { lease } of deliveries) agent.complete(lease);
        await agent.settleAcks.take(ids.length);
        const { tasks } = await d().near.call(Broker.method.listTasks, { mailbox: to });
        expect(tasks).toEqual([]);
      });

      test('tasks are delivered by priority, and an unspecified priority is medium', async () => {
        const to = d().name('ranked');
        const { LOW, UNSPECIFIED, MEDIUM, HIGH, CRITICAL, URGENT } = Priority;
        const levels = [LOW, UNSPECIFIED, MEDIUM, HIGH, CRITICAL, URGENT];
        await (
          await agentAt(d().near)
        ).publish(levels.map((priority) => ({ id: `p${priority}`, to, priority })));
        await untilState(to, 'p5', TaskState.QUEUED);
        expect(await (await attached(d().far, to)).ids(6)).toEqual(['p5', 'p4', 'p3', 'p0', 'p2', 'p1']);
      });

      test('the workers of a capability share its tasks, each within its window', async () => {
        const to = `type:${d().name('ocr')}`;
        const [one, two] = [await attached(d().near, to, 3), await attached(d().far, to, 5)];
        await one.publish(Array.from({ length: 20 }, (_, index) => ({ id: `t${index}`, to })));
        const first = [...(await one.deliveries.take(3)), ...(await two.deliveries.take(5))];
        expect(new Set(first.map(({ task }) => task?.id)).size).toBe(8);
        one.send({ heartbeat: {} });
        two.send({ heartbeat: {} });
        await Promise.all([one.heartbeats.next(), two.heartbeats.next()]);
        expect([...one.deliveries.pending, ...two.deliveries.pending]).toEqual([]);
        one.send({ window: [{ attachment: 1, window: 15 }] });
        expect(await one.deliveries.take(12)).toHaveLength(12);
      });

      test('a task whose type a worker filters out waits for a worker that accepts it', async () => {
        const to = d().name('studio');
        const paintWorker = await agentAt(d().far);
        await paintWorker.attach(1, to, { types: ['paint'] });
        await paintWorker.publish([
          { id: 'song', to, type: 'sing' },
          { id: 'picture', to, type: 'paint' },
        ]);
        expect(await paintWorker.ids(1)).toEqual(['picture']);
        const singWorker = await agentAt(d().near);
        await singWorker.attach(1, to, { types: ['sing'] });
        expect(await singWorker.ids(1)).toEqual(['song']);
      });

      test('a task can be settled only once', async () => {
        const to = d().name('once');
        const agent = await attached(d().far, to);
        await agent.publish([{ id: 'a', to }]);
        const { lease } = await agent.delivery();
        agent.complete(lease);
        agent.complete(lease);
        agent.fail(lease, { retryable: true });
        const acks = await agent.settleAcks.take(3);
        expect(acks.map(({ refused }) => refused.map(({ code }) => code)).sort()).toEqual([[], [9], [9]]);
        await agent.publish([{ id: 'mark', to }]);
        expect(await agent.ids(1)).toEqual(['mark']);
      });

      test('a released task is redelivered without using an attempt', async () => {
        const to = d().name('modest');
        const agent = await attached(d().far, to, 1);
        await agent.publish(['a', 'b', 'c'].map((id) => ({ id, to })));
        agent.release((await agent.delivery()).lease);
        // The release takes effect when it is in the log. Until then other tasks are delivered.
        for (;;) {
          const { task, lease, attempt } = await agent.delivery();
          agent.complete(lease);
          if (task?.id !== 'a') continue;
          expect(attempt).toBe(1);
          break;
        }
      });

      test('a task that exceeds its time limit is redelivered, unless the limit was extended', async () => {
        const to = d().name('timed');
        const agent = await attached(d().far, to);
        await agent.publish([
          { id: 'short', to, maxRunMs: 1500 },
          { id: 'long', to, maxRunMs: 1500 },
        ]);
        const [short, long] = await agent.deliveries.take(2);
        agent.send({ extend: [{ lease: long!.lease, runMs: 60_000 }] });
        expect(await agent.abort()).toMatchObject({
          lease: short!.lease,
          reason: 'the task ran longer than its max_run_ms',
        });
        const again = await agent.delivery();
        expect([again.task?.id, again.attempt]).toEqual(['short', 2]);
        agent.complete(long!.lease);
        expect((await agent.settled()).refused).toEqual([]);
      });
    });

    describe('results', () => {
      test('a result goes to the session that published the task', async () => {
        const [to, requester] = [d().name('worker'), d().name('planner')];
        const one = await attached(d().near, `reply:${requester}`);
        const two = await attached(d().far, `reply:${requester}`);
        const executor = await attached(d().far, to);
        const tasksWithPrefix = (prefix: string): TaskInit[] =>
          Array.from({ length: 20 }, (_, index) => ({ id: `${prefix}${index}`, to, requester }));
        await one.publish(tasksWithPrefix('one-'));
        await two.publish(tasksWithPrefix('two-'));
        for (const { lease } of await executor.deliveries.take(40)) executor.complete(lease);
        const [first, second] = await Promise.all([one.ids(20), two.ids(20)]);
        expect(first.every((id) => id.startsWith('one-'))).toBe(true);
        expect(second.every((id) => id.startsWith('two-'))).toBe(true);
      });

      test('a result goes to another session of the requester if the publishing session has ended', async () => {
        const [to, requester] = [d().name('worker'), d().name('planner')];
        const gone = await agentAt(d().near);
        await gone.attach(1, `reply:${requester}`);
        const executor = await attached(d().far, to);
        await gone.publish([{ id: 'a', to, requester }]);
        const { lease } = await executor.delivery();
        gone.send({ goodbye: true });
        await gone.status;
        const other = await attached(d().far, `reply:${requester}`);
        executor.complete(lease, { payload: Buffer.from('4'), headers: { cost: '1' } });
        const { result, lease: resultLease } = await other.delivery();
        expect(result).toMatchObject({
          taskId: 'a',
          to,
          requester,
          outcome: Outcome.SUCCEEDED,
          executor: to,
          headers: { cost: '1' },
        });
        other.complete(resultLease);
        expect((await other.settled()).refused).toEqual([]);
      });

      test('results wait for a disconnected requester, and are removed once received', async () => {
        const [to, self] = [d().name('clerk'), d().name('planner')];
        const before = await connectRequester(self);
        await before.publish({ to, id: 'a' });
        await before.publish({ to, id: 'b' });
        await before.close();
        await (await worker()).work(to, () => 'stamped');
        await until(async () => (await stateOf(to, 'a')) === TaskState.SUCCEEDED);
        await until(async () => (await stateOf(to, 'b')) === TaskState.SUCCEEDED);
        const after = await connectRequester(self);
        const got: string[] = [];
        for await (const result of after.results()) {
          got.push(`${result.taskId} ${result.text()}`);
          if (got.length === 2) break;
        }
        expect(got.sort()).toEqual(['a stamped', 'b stamped']);
        await until(async () => {
          const { tasks } = await d().far.call(Broker.method.listTasks, { requester: self });
          return tasks.length === 0;
        });
      });

      test('the result of a unary publish goes to a session of the requester that attaches later', async () => {
        const [to, requester] = [d().name('worker'), d().name('planner')];
        await d().near.call(Broker.method.publish, { tasks: [{ id: 'a', to, requester }] });
        const executor = await attached(d().far, to);
        executor.complete((await executor.delivery()).lease);
        expect((await executor.settled()).refused).toEqual([]);
        const planner = await attached(d().far, `reply:${requester}`);
        expect((await planner.delivery()).result?.taskId).toBe('a');
      });

      test('progress goes to the publishing session, and appears in GetTask', async () => {
        const [to, requester] = [d().name('worker'), d().name('planner')];
        const one = await attached(d().near, `reply:${requester}`);
        const executor = await attached(d().far, to);
        await one.publish([{ id: 'a', to, requester }]);
        const { lease } = await executor.delivery();
        executor.send({ progress: [{ lease, percent: 10, message: 'a tenth', payload: Buffer.of(1) }] });
        expect(await one.progresses.next()).toMatchObject({
          taskId: 'a',
          to,
          requester,
          executor: to,
          percent: 10,
          message: 'a tenth',
          payload: Buffer.of(1),
        });
        expect((await taskOf(to, 'a'))?.progress).toMatchObject({ percent: 10 });
      });
    });

    describe('kept results', () => {
      test('every request with the same id gets the kept result, and the task runs only once', async () => {
        const [to, self] = [d().name('writer'), d().name('planner')];
        let written = 0;
        await (await worker()).work(to, () => ({ text: ++written }));
        const task = { id: 'outline', to, keepResult: true };
        const hub = await connectRequester(self);
        const first = await hub.request(task);
        expect(await hub.request(task)).toEqual(first);
        await hub.close();
        const again = await connectRequester(self);
        expect(await again.request(task)).toEqual(first);
        expect(first.json()).toEqual({ text: 1 });
        expect(written).toBe(1);
        const info = await again.getTask({ mailbox: to, id: 'outline', includeResult: true });
        expect(info).toMatchObject({ state: 'succeeded', mailbox: to, requester: self, result: first });
      });

      test('a kept result is available while the first requesting session is still open', async () => {
        const [to, requester] = [d().name('writer'), d().name('planner')];
        const silent = await attached(d().near, `reply:${requester}`);
        await silent.publish([{ id: 'a', to, requester, keepResult: true }]);
        const executor = await attached(d().far, to);
        const { lease } = await executor.delivery();
        const pending = (await connectRequester(requester)).request({ id: 'a', to, keepResult: true });
        executor.complete(lease, { payload: Buffer.from('4'), headers: { cost: '1' } });
        // This session never settles the result, so that delivery is not passed to another session.
        expect((await silent.delivery()).result?.taskId).toBe('a');
        expect(await pending).toMatchObject({ executor: to, attempts: 1, headers: { cost: '1' } });
        expect((await pending).text()).toBe('4');
      });

      test('a task with a kept result continues after its request times out or is aborted', async () => {
        const to = d().name('writer');
        const { promise, resolve } = Promise.withResolvers<string>();
        await (await worker()).work(to, () => promise);
        const hub = await connectRequester();
        const task = { id: 'a', to, keepResult: true };
        await expect(hub.request(task, { timeoutMs: 10 })).rejects.toMatchObject({ code: 'deadline' });
        const controller = new AbortController();
        const aborted = hub.request(task, { signal: controller.signal });
        await untilState(to, 'a', TaskState.RUNNING);
        controller.abort();
        await expect(aborted).rejects.toMatchObject({ code: 'cancelled' });
        resolve('a text');
        expect((await hub.request(task)).text()).toBe('a text');
      });

      test('kept results can be listed and purged, and their ids stay in use', async () => {
        const [to, self] = [d().name('writer'), d().name('planner')];
        await (await worker()).work(to, () => 'a text');
        const hub = await connectRequester(self);
        for (const id of ['a', 'b', 'c']) await hub.request({ id, to, keepResult: true });
        const kept = async (...states: TaskState[]): Promise<string[]> => {
          const { tasks } = await d().near.call(Broker.method.listTasks, { mailbox: to, states });
          return tasks.map(({ id }) => id);
        };
        expect(await kept(TaskState.SUCCEEDED)).toEqual(['a', 'b', 'c']);
        expect(await kept()).toEqual([]);
        const mailbox = `dead:reply:${to}`;
        await d().near.call(Admin.method.purgeMailbox, { mailbox, taskIds: ['b'] });
        expect(await kept(TaskState.SUCCEEDED)).toEqual(['a', 'c']);
        await d().near.call(Admin.method.purgeMailbox, { mailbox });
        expect(await kept(TaskState.SUCCEEDED)).toEqual([]);
        const info = await hub.getTask({ mailbox: to, id: 'a', includeResult: true });
        expect(info).toMatchObject({ state: 'succeeded', result: undefined });
      });

      test('repeated requests for a dead-lettered task get its failure until it is replayed', async () => {
        const to = d().name('writer');
        const hub = await connectRequester();
        let failing = true;
        await (
          await worker()
        ).work(to, () => {
          if (failing) throw new PermanentError('no ink');
          return 'a text';
        });
        const task = { id: 'a', to, keepResult: true };
        const failed = { result: { outcome: 'failed', error: 'no ink', attempts: 1 } };
        await expect(hub.request(task)).rejects.toMatchObject(failed);
        await expect(hub.request(task)).rejects.toMatchObject(failed);
        failing = false;
        await d().near.call(Admin.method.replayDeadLetters, { mailbox: to });
        expect((await hub.request(task)).text()).toBe('a text');
      });

      test('repeated requests for a cancelled task get its cancellation', async () => {
        const to = d().name('writer');
        const hub = await connectRequester();
        const task = { id: 'a', to, keepResult: true };
        const pending = hub.request(task);
        const cancelled = expect(pending).rejects.toMatchObject({ result: { outcome: 'cancelled' } });
        await untilState(to, 'a', TaskState.QUEUED);
        await hub.cancel({ mailbox: to, id: 'a', reason: 'too long' });
        await cancelled;
        await expect(hub.request(task)).rejects.toMatchObject({
          result: { outcome: 'cancelled', error: 'too long' },
        });
      });
    });

    describe('duplicate checks', () => {
      test('an ack distinguishes new tasks from duplicates, for the tasks that were checked', async () => {
        const to = d().name('indexer');
        const publisher = await agentAt(d().near);
        await publisher.publish([
          { to, id: 'live' },
          { to, id: 'ended' },
        ]);
        await d().near.call(Broker.method.cancelTask, { mailbox: to, taskId: 'ended' });
        const ids = ['live', 'new', 'ended', 'new', 'live', 'unchecked'];
        const ack = await publisher.publish(
          ids.map((id) => ({ to, id })),
          0,
          [0, 1, 2, 3],
        );
        expect(ack).toMatchObject({ refused: [], duplicates: [0, 2, 3], created: [1] });
      });

      test('exactly one of several simultaneous unary publishes of an id is new', async () => {
        const request = { tasks: [{ to: d().name('indexer'), id: 'doc' }], checkDuplicates: [0] };
        const responses = await Promise.all(
          [d().near, d().far, d().near, d().far].map((broker) => broker.call(Broker.method.publish, request)),
        );
        expect(responses.flatMap(({ ack }) => ack!.created)).toHaveLength(1);
        expect(responses.flatMap(({ ack }) => ack!.duplicates)).toHaveLength(3);
      });
    });

    test('a cancelled task keeps its slot in a throttle until its worker releases the lease', async () => {
      const to = `type:${d().name('throttled')}`;
      const executor = await attached(d().far, to);
      await (
        await agentAt(d().near)
      ).publish([
        { to, id: 'first' },
        { to, id: 'second' },
      ]);
      const { lease } = await executor.delivery();
      await d().near.call(Broker.method.cancelTask, { mailbox: to, taskId: 'first' });
      await executor.abort();
      expect(await taskOf(to, 'second')).toMatchObject({ waitsFor: WaitCause.THROTTLE });
      executor.release(lease);
      await executor.settled();
      expect(await stateOf(to, 'second')).toBe(TaskState.RUNNING);
    });

    describe('failures', () => {
      test('a dead letter has the executor and the stack, and the result has no stack', async () => {
        const [to, requester] = [d().name('clerk'), d().name('planner')];
        const planner = await attached(d().near, `reply:${requester}`);
        const executor = await attached(d().far, to);
        await planner.publish([{ to, id: 'a', requester }]);
        const [error, stack] = ['KeyError: form', 'Traceback:\n  File "clerk.py", line 7'];
        executor.fail((await executor.delivery()).lease, { error, stack });
        expect((await planner.delivery()).result).toMatchObject({ error, executor: to });
        const request = { mailbox: to, taskId: 'a', includeResult: true };
        const { task, result } = await d().near.call(Broker.method.getTask, request);
        expect(task).toMatchObject({ deadError: error, deadStack: stack, executor: to });
        expect(result).toMatchObject({ error, executor: to });
      });

      test('a dead letter names the worker that exceeded the time limit', async () => {
        const to = d().name('clerk');
        const executor = await attached(d().far, to);
        await executor.publish([{ to, id: 'a', maxRunMs: 50, maxAttempts: 1 }]);
        await untilState(to, 'a', TaskState.DEAD);
        expect(await taskOf(to, 'a')).toMatchObject({ executor: to, deadStack: '' });
      });

      test('a permanent failure reports its error, and creates a dead letter that can be replayed', async () => {
        const to = d().name('clerk');
        const hub = await connectRequester();
        let failing = true;
        const work = await (
          await worker()
        ).work(to, () => {
          if (failing) throw new PermanentError('no such form');
          return 'found';
        });
        await expect(hub.request({ to, id: 'a' })).rejects.toMatchObject({
          message: expect.stringContaining('no such form'),
          result: { outcome: 'failed', attempts: 1 },
        });
        await until(async () => (await hub.getTask({ mailbox: to, id: 'a' }))?.state === 'dead');
        for (const request of [
          { mailbox: `dead:${to}` },
          { mailbox: to },
          { mailbox: to, states: [TaskState.DEAD] },
        ]) {
          const { tasks } = await d().near.call(Broker.method.listTasks, request);
          expect(tasks).toMatchObject([{ id: 'a', deadReason: 'rejected', deadError: 'no such form' }]);
        }
        failing = false;
        const replayed = await d().near.call(Admin.method.replayDeadLetters, { mailbox: to, taskIds: ['a'] });
        expect(replayed.replayed).toBe(1n);
        await untilState(to, 'a', TaskState.SUCCEEDED);
        await work.close();
      });

      test('a retryable failure is retried until the attempts are exhausted', async () => {
        const [to, requester] = [d().name('clerk'), d().name('planner')];
        const planner = await attached(d().near, `reply:${requester}`);
        const executor = await attached(d().far, to);
        await planner.publish([{ id: 'a', to, requester, maxAttempts: 3 }]);
        for (const attempt of [1, 2, 3]) {
          const delivery = await executor.delivery();
          expect(delivery.attempt).toBe(attempt);
          executor.fail(delivery.lease, { error: `attempt ${attempt}`, retryable: true });
        }
        expect((await planner.delivery()).result).toMatchObject({
          outcome: Outcome.FAILED,
          error: 'attempt 3',
          attempts: 3,
        });
        expect(await taskOf(to, 'a')).toMatchObject({ state: TaskState.DEAD, deadReason: 'attempts' });
      });

      test('a retry is delayed by the back-off that the worker or the task specifies', async () => {
        const to = d().name('patient');
        const agent = await attached(d().far, to);
        await agent.publish([
          { id: 'by worker', to },
          { id: 'by task', to, backoffMs: 40_000 },
        ]);
        const [first, second] = await agent.deliveries.take(2);
        agent.fail(first!.lease, { retryable: true, retryAfterMs: 1_000_000 });
        agent.fail(second!.lease, { retryable: true });
        await agent.settleAcks.take(2);
        for (const [id, max] of [
          ['by worker', 1_000_000],
          ['by task', 40_000],
        ] as const) {
          await untilState(to, id, TaskState.DELAYED);
          const { notBeforeMs = 0n } = (await taskOf(to, id)) ?? {};
          expect(Number(notBeforeMs)).toBeLessThanOrEqual(Date.now() + max);
        }
      });

      test('the tasks of a worker that sends goodbye are redelivered without using an attempt', async () => {
        const to = d().name('left');
        const leaving = await agentAt(d().near);
        await leaving.attach(1, to);
        await leaving.publish([{ id: 'a', to }]);
        await leaving.delivery();
        const other = await attached(d().far, to);
        leaving.send({ goodbye: true });
        expect((await leaving.status).code).toBe(0);
        const { task, attempt } = await other.delivery();
        expect([task?.id, attempt]).toEqual(['a', 1]);
      });
    });

    describe('publishing', () => {
      test('republishing an id to the same mailbox has no effect, before and after the task finishes', async () => {
        const [to, other] = [d().name('worker'), d().name('other')];
        const [here, there] = [await agentAt(d().near), await attached(d().far, to)];
        expect((await here.publish(['a', 'a'].map((id) => ({ id, to })))).refused).toEqual([]);
        expect((await there.publish([{ id: 'a', to }])).refused).toEqual([]);
        there.complete((await there.delivery()).lease);
        await there.settled();
        expect((await here.publish([{ id: 'a', to }])).refused).toEqual([]);
        await there.attach(2, other);
        await here.publish([
          { id: 'a', to },
          { id: 'a', to: other },
          { id: 'mark', to },
        ]);
        const got = await there.deliveries.take(2);
        expect(got.map(({ task }) => `${task?.to} ${task?.id}`).sort()).toEqual(
          [`${other} a`, `${to} mark`].sort(),
        );
      });

      test('the broker generates and returns an id for a task without one', async () => {
        const to = d().name('worker');
        const agent = await attached(d().far, to);
        const { assigned } = await agent.publish([{ to }, { id: 'mine', to }, { to }]);
        expect(assigned.map(({ index }) => index)).toEqual([0, 2]);
        expect(await agent.ids(3)).toEqual([assigned[0]!.id, 'mine', assigned[1]!.id]);
      });

      test('a schedule creates one run at a time until it is cancelled', async () => {
        const [to, self] = [d().name('clock'), d().name('planner')];
        const hub = await connectRequester(self);
        const task = { id: 'tick', to, payload: 'tock', repeat: { cron: '* * * * * *' } };
        await hub.publish({
          ...task,
          payload: 'what is replaced by the next',
          repeat: { cron: '0 0 1 1 *' },
        });
        await hub.publish(task);
        await hub.publish(task);
        let running = 0;
        const seen: string[] = [];
        await (
          await worker()
        ).work(to, async (run) => {
          expect(++running).toBe(1);
          seen.push(`${run.id} ${run.text()}`);
          if (seen.length === 2) await new Promise((resolve) => setTimeout(resolve, 1500));
          running--;
          return run.id;
        });
        const results: string[] = [];
        for await (const result of hub.results(self)) if (results.push(result.text()) === 4) break;
        expect(await taskOf(to, 'tick')).toMatchObject({
          id: 'tick',
          state: TaskState.DELAYED,
          waitsFor: WaitCause.DELAY,
          repeat: { cron: '* * * * * *' },
        });
        expect(await hub.cancel({ id: 'tick', mailbox: to })).toBe('cancelled');
        const runs = results.map((id) => Date.parse(id.replace('tick@', '')));
        expect(runs).toEqual([...new Set(runs)].sort((a, b) => a - b));
        expect(seen.slice(0, 4)).toEqual(results.map((id) => `${id} tock`));
        // The occurrence during the slow second run was skipped.
        expect(runs[2]! - runs[1]!).toBeGreaterThanOrEqual(2000);
        await until(
          async () => (await d().near.call(Broker.method.listTasks, { mailbox: to })).tasks.length === 0,
        );
        // The id of a cancelled schedule can be reused for another schedule.
        await hub.publish({ ...task, repeat: { cron: '0 7 * * *', timeZone: 'Asia/Tokyo' } });
        await until(
          async () => (await taskOf(to, 'tick').catch(() => undefined))?.repeat?.cron === '0 7 * * *',
        );
        const [again] = (await d().near.call(Broker.method.listTasks, { mailbox: to })).tasks;
        expect(new Date(Number(again!.notBeforeMs)).toISOString()).toMatch(/T22:00:00.000Z$/);
      });

      test('a delayed task is not delivered before its time', async () => {
        const to = d().name('later');
        const agent = await attached(d().far, to);
        const notBefore = Math.ceil(systemClock.now()) + 300;
        await agent.publish([{ id: 'later', to, notBeforeMs: BigInt(notBefore) }]);
        expect(await agent.ids(1)).toEqual(['later']);
        expect(systemClock.now()).toBeGreaterThanOrEqual(notBefore);
      });

      test.each([
        ['a deadline', () => ({ deadlineMs: BigInt(Date.now() + 100) })],
        ['a time to live', () => ({ ttlMs: 100n })],
      ])(
        'a task with %s is dead-lettered when it expires, and its requester is notified',
        async (_what, times) => {
          const [to, requester] = [d().name('late'), d().name('planner')];
          const planner = await attached(d().near, `reply:${requester}`);
          await planner.publish([{ id: 'a', to, requester, ...times() }]);
          expect((await planner.delivery()).result).toMatchObject({
            taskId: 'a',
            outcome: Outcome.EXPIRED,
            attempts: 0,
          });
          expect(await taskOf(to, 'a')).toMatchObject({ state: TaskState.DEAD, deadReason: 'deadline' });
        },
      );

      test('a broadcast gives every attached agent a copy, and the ack reports how many', async () => {
        const agent = await agentAt(d().far);
        const publisher = await agentAt(d().near);
        let sent = 0;
        const count = async (): Promise<number> => {
          const id = `all-${what}-${sent++}`;
          return (await publisher.publish([{ id, to: '*' }])).recipients[0]!.count;
        };
        await until(async () => (await count()) === 0);
        const names = Array.from({ length: 7 }, (_, index) => `ear-${index}`);
        // They get a copy of every broadcast that follows.
        for (const [index, name] of names.entries()) await agent.attach(index + 1, name, { window: 5000 });
        await agent.attach(99, 'type:other');
        // Brokers exchange their counts of attached agents only periodically.
        await until(async () => (await count()) === 7);
        const copies = new Set<number>();
        while (copies.size < 7) {
          const { attachment } = await agent.deliveries.next(
            ({ task }) => task?.id === `all-${what}-${sent - 1}`,
          );
          expect(copies.has(attachment)).toBe(false);
          copies.add(attachment);
        }
        expect([...copies].sort()).toEqual([1, 2, 3, 4, 5, 6, 7]);
      });

      test('a full mailbox refuses tasks with the name of the limit, and accepts them again when it has room', async () => {
        const [to, other] = [d().name('small'), d().name('large')];
        const agent = await agentAt(d().near);
        await agent.publish(Array.from({ length: 1000 }, () => ({ to })));
        let refused;
        await until(async () => (refused = (await agent.publish([{ to }])).refused[0]) !== undefined);
        expect(refused).toMatchObject({ code: 8, limit: 'limits.mailboxDepth', retryAfterMs: 1000 });
        expect((await agent.publish([{ to: other }])).refused).toEqual([]);
        const hub = await worker();
        const work = await hub.workBatch(to, (deliveries, batch) => batch.settleAll(deliveries));
        await until(async () => (await agent.publish([{ to }])).refused.length === 0);
        await work.close();
      });

      test('an oversized task and an unavailable durability level are refused', async () => {
        const to = d().name('any');
        const hub = await connectRequester();
        await expect(hub.publish({ to, payload: new Uint8Array(70_000) })).rejects.toMatchObject({
          code: 'invalid',
          limit: 'limits.taskBytes',
        });
        await expect(hub.publish({ to }, { durability: 'synced' })).rejects.toMatchObject({
          code: 'precondition',
        });
        expect(await hub.publish({ to })).toMatchObject({
          durability: expect.stringMatching(/memory|stored/),
        });
      });
    });

    describe('inspection and cancellation', () => {
      test('GetTask reports each state of a task, and only unfinished tasks can be cancelled', async () => {
        const [to, requester] = [d().name('worker'), d().name('planner')];
        const planner = await attached(d().near, `reply:${requester}`);
        const executor = await attached(d().far, to, 2);
        await planner.publish(['done', 'runs', 'waits'].map((id) => ({ id, to, requester })));
        const [done, runs] = await executor.deliveries.take(2);
        await untilState(to, 'waits', TaskState.QUEUED);
        expect(await taskOf(to, 'runs')).toMatchObject({
          state: TaskState.RUNNING,
          executor: to,
          sessionId: executor.sessionId,
        });
        executor.send({ detach: [{ attachment: 1 }] });
        executor.complete(done!.lease);
        await executor.settled();
        const cancel = async (taskId: string): Promise<CancelOutcome> => {
          planner.send({ cancel: [{ call: 7n, mailbox: to, taskId, reason: 'not needed' }] });
          return (await planner.cancelAnswers.next()).outcome;
        };
        expect(await cancel('done')).toBe(CancelOutcome.TOO_LATE);
        expect(await cancel('runs')).toBe(CancelOutcome.CANCELLED);
        expect(await executor.abort()).toMatchObject({ lease: runs!.lease, reason: 'cancelled: not needed' });
        executor.complete(runs!.lease);
        expect((await executor.settled()).refused[0]?.code).toBe(9);
        const { outcome } = await d().near.call(Broker.method.cancelTask, { mailbox: to, taskId: 'waits' });
        expect([CancelOutcome.CANCELLED, CancelOutcome.TOO_LATE]).toContain(outcome);
        expect(await cancel('never')).toBe(CancelOutcome.NOT_FOUND);
        const { result } = await planner.deliveries.next((one) => one.result?.taskId === 'runs');
        expect(result).toMatchObject({ outcome: Outcome.CANCELLED, error: 'not needed' });
        expect(await stateOf(to, 'runs')).toBe(TaskState.CANCELLED);
        expect(await stateOf(to, 'done')).toBe(TaskState.SUCCEEDED);
      });

      test('a cancellation aborts the handler, and aborting a request cancels its task', async () => {
        const [to, nobody] = [d().name('slow'), d().name('nobody')];
        const hub = await connectRequester();
        const begun = Promise.withResolvers<void>();
        await (
          await worker()
        ).work(to, (_task, { signal }) => {
          begun.resolve();
          return new Promise((_resolve, reject) =>
            signal.addEventListener('abort', () => reject(new Error('stopped'))),
          );
        });
        const request = hub.request({ to, id: 'a' });
        request.catch(() => {});
        await begun.promise;
        expect(await hub.cancel({ mailbox: to, id: 'a', reason: 'not needed' })).toBe('cancelled');
        await expect(request).rejects.toMatchObject({ code: 'cancelled', result: { outcome: 'cancelled' } });
        const controller = new AbortController();
        const other = hub.request({ to: nobody, id: 'a' }, { signal: controller.signal });
        other.catch(() => {});
        await untilState(nobody, 'a', TaskState.QUEUED);
        controller.abort();
        await expect(other).rejects.toMatchObject({ code: 'cancelled' });
        await untilState(nobody, 'a', TaskState.CANCELLED);
      });

      test('tasks are listed in pages, by mailbox, state, type and requester', async () => {
        const [to, requester] = [d().name('pile'), d().name('planner')];
        const agent = await agentAt(d().near);
        const ids = Array.from({ length: 50 }, (_, index) => `t${String(index).padStart(2, '0')}`);
        await agent.publish(
          ids.map((id, index) => ({ id, to, requester, type: index % 2 === 0 ? 'even' : 'odd' })),
        );
        await untilState(to, 't49', TaskState.QUEUED);
        const seen: string[] = [];
        let pageToken = '';
        do {
          const request = { mailbox: to, type: 'even', requester, pageSize: 7, pageToken };
          const page = await d().near.call(Broker.method.listTasks, request);
          seen.push(...page.tasks.map(({ id }) => id));
          ({ nextPageToken: pageToken } = page);
        } while (pageToken !== '');
        expect(seen).toEqual(ids.filter((_, index) => index % 2 === 0));
        const { task } = await d().near.call(Broker.method.getTask, { taskId: 't07', includeTask: true });
        expect(task).toMatchObject({ mailbox: to, type: 'odd', task: { id: 't07' } });
        await (await attached(d().far, to, 3)).deliveries.take(3);
        const running = { mailbox: to, states: [TaskState.RUNNING] };
        await until(async () => (await d().near.call(Broker.method.listTasks, running)).tasks.length === 3);
      });
    });

    describe('watching', () => {
      /** Collects the task events of a mailbox from now on. */
      const watched = async (mailbox: string, types?: readonly string[]): Promise<TaskEvent[]> => {
        const events: TaskEvent[] = [];
        await (await hubAt(address(d().near))).watch(mailbox, (event) => events.push(event), { types });
        return events;
      };
      const summarize = ({ id, state, executor, attempt, error }: TaskEvent): string =>
        [id, state, attempt, executor, error].filter((word) => word !== '').join(' ');

      test('a watcher neither consumes tasks nor counts as a recipient of broadcasts', async () => {
        const to = d().name('lonely');
        const events = await watched(to);
        const hub = await connectRequester();
        const request = hub.request({ to, id: 'a', payload: 'hello' });
        await until(() => events.length === 1);
        expect(events[0]!.task?.text()).toBe('hello');
        const { wait } = await d().near.call(Broker.method.getTask, {
          mailbox: to,
          taskId: 'a',
          explain: true,
        });
        expect(wait).toMatchObject({ cause: WaitCause.NO_WORKER, workers: 0 });
        // Brokers exchange their counts of attached agents only periodically.
        await until(async () => (await hub.publish({ to: '*' })).recipients === 0);
        await (await worker()).work(to, (task) => task.text().toUpperCase(), { agent: to });
        expect((await request).text()).toBe('HELLO');
        await until(() => events.length === 3);
        expect(events.map(summarize)).toEqual(['a queued 1', `a running 1 ${to}`, `a succeeded 1 ${to}`]);
      });

      test('a watcher sees the errors of failed attempts and the outcomes of tasks', async () => {
        const to = `type:${d().name('hard')}`;
        const events = await watched(to, ['try', 'stop']);
        const hub = await connectRequester();
        const work = ({ type }: ReceivedTask, { attempt }: TaskContext): Promise<void> => {
          if (type === 'stop') return new Promise(() => {});
          throw attempt === 1 ? new Error('not yet') : new PermanentError('no way');
        };
        await hub.publish({ to, id: 'unseen', type: 'other' });
        await hub.publish({ to, id: 'a', type: 'try' });
        const quiet = await hubAt(address(d().far), { logger: silent });
        await quiet.work(to, work, { agent: 'ann', types: ['try', 'stop'] });
        await until(() => events.some(({ state }) => state === 'dead'));
        await hub.publish({ to, id: 'b', type: 'stop' });
        await until(() => events.some(({ id, state }) => id === 'b' && state === 'running'));
        await hub.cancel({ mailbox: to, id: 'b', reason: 'too late' });
        await until(() => events.some(({ state }) => state === 'cancelled'));
        expect(events.map(summarize)).toEqual([
          'a queued 1',
          'a running 1 ann',
          'a queued 1 ann not yet',
          'a running 2 ann',
          'a dead 2 ann no way',
          'b queued 1',
          'b running 1 ann',
          'b cancelled 1 ann too late',
        ]);
      });
    });

    describe('sessions', () => {
      test('a session keeps and completes its task across a broken connection, without a redelivery', async () => {
        const to = `type:${d().name('long')}`;
        const proxy = await startProxy(d().far.embedded.grpcPort);
        closing.push(() => proxy.close());
        const [broken, other] = [await hubAt(proxy.address), await worker()];
        const [begun, go] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
        let runs = 0;
        const handler = async (): Promise<string> => {
          runs++;
          begun.resolve();
          await go.promise;
          return 'done';
        };
        await broken.work(to, handler);
        const request = (await connectRequester()).request({ to });
        await begun.promise;
        await other.work(to, handler);
        proxy.cut();
        await until(() => broken.state === 'reconnecting');
        go.resolve();
        expect((await request).text()).toBe('done');
        expect(runs).toBe(1);
      });

      test('publishes across broken connections arrive once and in order', async () => {
        const to = d().name('sink');
        const proxy = await startProxy(d().near.embedded.grpcPort);
        closing.push(() => proxy.close());
        const hub = await hubAt(proxy.address, { agent: d().name('planner') });
        const published: Promise<unknown>[] = [];
        for (let round = 0; round < 20; round++) {
          for (let index = 0; index < 10; index++)
            published.push(hub.publish({ to, payload: `${round * 10 + index}`, requester: '' }));
          await new Promise((resolve) => setImmediate(resolve));
          if (round % 5 === 4) proxy.cut();
        }
        await Promise.all(published);
        const got: number[] = [];
        await (await worker()).work(to, (task) => void got.push(Number(task.text())));
        await until(() => got.length === 200);
        expect(got).toEqual(Array.from({ length: 200 }, (_, index) => index));
      });

      test('a session resumes at any broker, keeps the leases that it lists, and releases the others', async () => {
        const to = d().name('roaming');
        const before = await attached(d().far, to);
        await before.publish(['a', 'b', 'c'].map((id) => ({ id, to })));
        const [, b] = await before.deliveries.take(3);
        await before.drop();
        const { sessionId } = before;
        const after = await agentAt(d().near, { sessionId, incarnation: 1, inFlight: [b!.lease] });
        expect(after.sessionId).toBe(sessionId);
        await after.attach(1, to);
        const again = await after.deliveries.take(2);
        expect(again.map(({ task, attempt }) => [task?.id, attempt])).toEqual([
          ['a', 1],
          ['c', 1],
        ]);
        after.complete(b!.lease);
        expect((await after.settled()).refused).toEqual([]);
        await after.publish([{ id: 'd', to }]);
        expect(await after.ids(1)).toEqual(['d']);
      });

      test('the broker requests the list of leases after two mismatched heartbeats', async () => {
        const to = d().name('silent');
        const agent = await attached(d().far, to);
        await agent.publish(['a', 'b'].map((id) => ({ id, to })));
        const [a] = await agent.deliveries.take(2);
        const hash = leaseHashOf(a!.lease, 0) >>> 0;
        agent.send({ heartbeat: { inFlight: 1, hash } });
        await agent.heartbeats.next();
        agent.send({ heartbeat: { inFlight: 1, hash } });
        await agent.listRequests.next();
        agent.send({ inFlight: { leases: [a!.lease] } });
        const again = await agent.delivery();
        expect([again.task?.id, again.attempt]).toEqual(['b', 1]);
      });
    });

    describeStreams(d);

    describe('the event bus', () => {
      const here = (): Program => new Program(d().near, d().brokers);
      const there = (): Program => new Program(d().far, d().brokers);
      const subscribed: { cancel(): void }[] = [];
      const open = async <T extends { cancel(): void }>(stream: Promise<T>): Promise<T> => {
        subscribed.push(await stream);
        return stream;
      };
      afterEach(() => {
        for (const stream of subscribed.splice(0)) stream.cancel();
      });
      /** The event bus searches all mailboxes for an id, so each id is used only once. */
      let ids = 0;
      const fresh = (): string => `${what}-${ids++}`;
      const taskFor = (to: string, from: string, more: EventBusTask = {}) => ({
        taskId: fresh(),
        taskType: 'greet',
        requesterAgentId: from,
        responderAgentId: to,
        ...more,
      });

      test('every open stream of the responder receives a task exactly as it was published', async () => {
        const to = d().name('worker');
        const streams = [await open(there().tasks(to)), await open(here().tasks(to))];
        const other = await open(there().tasks(d().name('other')));
        const sent = create(TaskMessageSchema, {
          ...taskFor(to, 'x'),
          parameters: { name: 'World', deep: { list: [1, 'two', null, { yes: true }] } },
          deadline: timestampFromMs(Date.now() + 60_000),
          priority: BusPriority.HIGH,
          metadata: { trace: 'abc' },
          createdAt: timestampFromMs(1_700_000_000_123),
        });
        expect(await here().publish(sent)).toMatchObject({ success: true, error: '' });
        for (const stream of streams) expect(await stream.next()).toEqual(sent);
        expect(other.pending).toEqual([]);
      });

      test('a new stream receives queued tasks once, by priority, and filtered by type', async () => {
        const to = d().name('worker');
        const { LOW, CRITICAL } = BusPriority;
        await here().publish(taskFor(to, 'x', { taskId: 'low', priority: LOW }));
        await here().publish(taskFor(to, 'x', { taskId: 'song', taskType: 'sing' }));
        await here().publish(taskFor(to, 'x', { taskId: 'critical', priority: CRITICAL }));
        await there().publish(taskFor(to, 'x', { taskId: 'critical', priority: CRITICAL }));
        await untilState(to, 'critical', TaskState.QUEUED);
        const greetings = await open(there().tasks(to, ['greet']));
        expect((await greetings.take(2)).map(({ taskId }) => taskId)).toEqual(['critical', 'low']);
        const all = await open(here().tasks(to));
        expect((await all.next()).taskId).toBe('song');
        expect(greetings.pending).toEqual([]);
      });

      test('a task without a responder reaches every stream, and all results reach the requester', async () => {
        const self = d().name('asker');
        const names = Array.from({ length: 8 }, (_, index) => `crowd-${index}`);
        const workers = await Promise.all(
          names.map((name, index) => open((index % 2 ? here() : there()).tasks(name))),
        );
        const results = await open(here().results(self));
        const others = await open(there().results(d().name('somebody')));
        const { taskId, ...task } = taskFor('', self, { parameters: { n: 1 } });
        await here().publish({ taskId, ...task });
        for (const stream of workers)
          expect(await stream.next()).toMatchObject({ taskId, responderAgentId: '', parameters: { n: 1 } });
        for (const executorAgentId of names)
          await there().result({ taskId, status: TaskStatus.COMPLETED, executorAgentId });
        const got = await results.take(names.length);
        expect(got.map(({ executorAgentId }) => executorAgentId).sort()).toEqual(names);
        expect(others.pending).toEqual([]);
      });

      test('a result reaches every result stream of the requester, including one that opens later', async () => {
        const [to, self] = [d().name('worker'), d().name('asker')];
        const stream = await open(there().tasks(to));
        const mine = [await open(here().results(self)), await open(there().results(self))];
        const other = await open(there().results(d().name('somebody')));
        const task = taskFor(to, self);
        await here().publish(task);
        await stream.next();
        const sent = create(TaskResultSchema, {
          taskId: task.taskId,
          status: TaskStatus.COMPLETED,
          result: { greeting: 'Hello' },
          executorAgentId: to,
          completedAt: timestampFromMs(1_700_000_000_000),
          executionMetadata: { ms: 5 },
        });
        expect(await there().result(sent)).toMatchObject({ success: true });
        for (const one of mine) expect(await one.next()).toEqual(sent);
        expect(await there().result({ ...sent, status: TaskStatus.FAILED })).toMatchObject({
          success: false,
        });
        expect(other.pending).toEqual([]);
        const absent = d().name('absent');
        const late = taskFor(to, absent);
        await here().publish(late);
        await stream.next();
        await there().result({ taskId: late.taskId, status: TaskStatus.COMPLETED, executorAgentId: to });
        const again = await open(here().results(absent));
        expect((await again.next()).taskId).toBe(late.taskId);
      });

      test('a result ends a queued task, and the result of an unknown task reaches every result stream', async () => {
        const [to, self] = [d().name('worker'), d().name('asker')];
        const results = await open(here().results(self));
        const task = taskFor(to, self);
        await here().publish(task);
        await untilState(to, task.taskId, TaskState.QUEUED);
        const failed = { status: TaskStatus.FAILED, errorMessage: 'could not', executorAgentId: to };
        await there().result({ taskId: task.taskId, ...failed });
        expect(await results.next()).toMatchObject({ taskId: task.taskId, ...failed });
        expect(await taskOf(`dead:${to}`, task.taskId)).toMatchObject({ deadReason: 'rejected' });
        const other = await open(there().results(d().name('other')));
        const unknown = fresh();
        await there().result({ taskId: unknown, status: TaskStatus.COMPLETED });
        for (const stream of [results, other]) expect((await stream.next()).taskId).toBe(unknown);
      });

      test('progress reaches the progress streams of the requester', async () => {
        const [to, self] = [d().name('worker'), d().name('asker')];
        const stream = await open(there().tasks(to));
        const mine = [await open(here().progresses(self)), await open(there().progresses(self))];
        const other = await open(there().progresses(d().name('somebody')));
        const task = taskFor(to, self);
        await here().publish(task);
        await stream.next();
        const sent = create(TaskProgressSchema, {
          taskId: task.taskId,
          status: TaskStatus.IN_PROGRESS,
          progressMessage: 'half',
          progressPercentage: 50,
          progressData: { rows: 10 },
          executorAgentId: to,
          updatedAt: timestampFromMs(1_700_000_000_000),
        });
        expect(await there().progress(sent)).toMatchObject({ success: true });
        for (const one of mine) expect(await one.next()).toEqual(sent);
        const unknown = fresh();
        await there().progress({ taskId: unknown });
        expect((await other.next()).taskId).toBe(unknown);
      });

      test('event bus clients and sessions exchange tasks, progress and results', async () => {
        const [to, self] = [d().name('worker'), d().name('asker')];
        const results = await open(here().results(self));
        const progress = await open(here().progresses(self));
        const agent = await attached(d().far, to);
        const task = taskFor(to, self, { parameters: { a: 1 } });
        await here().publish(task);
        const { task: got, lease } = await agent.delivery();
        expect(got).toMatchObject({ id: task.taskId, to, type: 'greet', requester: self });
        agent.send({ progress: [{ lease, percent: 30, message: 'on it' }] });
        expect(await progress.next()).toMatchObject({
          taskId: task.taskId,
          progressPercentage: 30,
          progressMessage: 'on it',
          executorAgentId: to,
        });
        const payload = Buffer.from(JSON.stringify({ b: 2 }));
        agent.complete(lease, { payload, contentType: 'application/json' });
        expect(await results.next()).toMatchObject({
          taskId: task.taskId,
          status: TaskStatus.COMPLETED,
          result: { b: 2 },
          executorAgentId: to,
        });
        const [stream, nativeRequester] = [d().name('stream'), d().name('native')];
        const tasks = await open(there().tasks(stream));
        const planner = await attached(d().near, `reply:${nativeRequester}`);
        const taskId = fresh();
        await planner.publish([{ id: taskId, to: stream, type: 'greet', requester: nativeRequester }]);
        expect((await tasks.next()).taskId).toBe(taskId);
        await there().result({ taskId, status: TaskStatus.COMPLETED, executorAgentId: stream });
        expect((await planner.delivery()).result).toMatchObject({
          taskId,
          to: stream,
          outcome: Outcome.SUCCEEDED,
          executor: stream,
        });
      });

      test('the requester of an expired task receives FAILED', async () => {
        const [to, self] = [d().name('worker'), d().name('asker')];
        const results = await open(here().results(self));
        const task = taskFor(to, self, { deadline: timestampFromMs(Date.now() - 1000) });
        await here().publish(task);
        expect(await results.next()).toMatchObject({ taskId: task.taskId, status: TaskStatus.FAILED });
      });
    });
  });
}
