import { setTimeout as pause } from 'node:timers/promises';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { Admin, connect } from '../../../src/client/index.ts';
import { writeRules } from '../../../src/wire/native/placement.ts';
import type { TestBroker } from '../../support/brokers/broker.ts';
import { clusters } from '../../support/brokers/cluster.ts';
import { until } from '../../support/inbox.ts';
import { NatsServer } from '../../support/nats/server.ts';

const MAILBOXES = ['type:refund', 'type:review', 'clerk'];
const KEYS_PER_MAILBOX = 2;
const TASKS_PER_ROUND = 3;
const RUNS_PER_PHASE = 15;

const { start } = clusters();
let server: NatsServer;

beforeAll(async () => {
  server = await NatsServer.start();
});

afterAll(() => server.remove());

const hubAt = ({ embedded }: TestBroker) =>
  connect({ address: `127.0.0.1:${embedded.grpcPort}`, env: {}, logger: false });

test.each([1, 8])(
  'a cluster grows from 2 shards to 8 under load, with spread %i: no call fails, no step repeats, and keys keep their order',
  async (spread) => {
    const cluster = await start(server, 2, { shards: 2 });
    await using client = await hubAt(cluster.brokers[0]!);
    await using worker = await hubAt(cluster.brokers[1]!);
    const steps: Record<string, string[]> = {};
    const expected: Record<string, string[]> = {};
    const held = Promise.withResolvers<void>();
    await worker.work('type:lookup', (task) => task.text(), { concurrency: 16 });
    for (const mailbox of MAILBOXES) {
      await worker.work(
        mailbox,
        async (task, { step, ask, request }) => {
          const key = task.text();
          const paid = (name: string) =>
            step(name, async () => {
              (steps[key] ??= []).push(`${name} ${task.id}`);
              await (key === 'running' ? held.promise : pause(10));
            });
          await paid('plan');
          const found = await request({ to: 'type:lookup', payload: task.id });
          const answer = await ask(found.text(), { answer: {} });
          await paid('pay');
          return answer;
        },
        { concurrency: 8 },
      );
    }

    let completed = 0;
    let isAsked = false;
    /** Queues several tasks with one key, and answers their questions. */
    async function round(to: string, key: string): Promise<void> {
      const runs = Array.from({ length: TASKS_PER_ROUND }, async () => {
        const id = `${key}-${(expected[key] ??= []).length}`;
        expected[key].push(`plan ${id}`, `pay ${id}`);
        const result = await client.request(
          { to, id, serialKey: key, payload: key },
          {
            async onQuestion({ content }) {
              if (key === 'asking') {
                isAsked = true;
                await held.promise;
              }
              return `approved ${content.text()}`;
            },
          },
        );
        expect(result.text()).toBe(`approved ${id}`);
        completed++;
      });
      await Promise.all(runs);
    }

    let isGrown = false;
    async function load(to: string, key: string): Promise<void> {
      while (!isGrown) await round(to, key);
    }
    function moreRuns(): Promise<void> {
      const goal = completed + RUNS_PER_PHASE;
      return until(() => completed >= goal);
    }
    async function grow(): Promise<void> {
      await moreRuns();
      await until(() => isAsked && 'running' in steps);
      for (let added = 0; added < 3; added++) await cluster.add({ pool: 'large', poolShards: '8' });
      await until(() => cluster.brokers.every(({ broker }) => broker.log.shards === 10));
      const rules = [
        { pool: 'large', agents: '*' },
        { pool: 'large', taskTypes: '*', spread },
      ];
      await client.call(Admin.method.setPlacement, writeRules({ version: 0, defaultPool: 'default', rules }));
      await moreRuns();
      held.resolve();
      await moreRuns();
    }

    const backlog = Array.from({ length: 50 }, (_, number) => `${number}`);
    await client.publishBatch(backlog.map((payload) => ({ to: 'absent', payload })));
    await Promise.all([
      // One task is inside a step during the whole move, and another waits for its answer.
      round('type:refund', 'running'),
      round('type:refund', 'asking'),
      ...MAILBOXES.flatMap((to, box) =>
        Array.from({ length: KEYS_PER_MAILBOX }, (_, key) => load(to, `key${box}${key}`)),
      ),
      grow().finally(() => (isGrown = true)),
    ]).finally(() => held.resolve());
    expect(steps).toEqual(expected);

    const queuedIn = async (pool: string) => {
      const { shards } = await client.call(Admin.method.listShards, {});
      return shards.filter((shard) => shard.pool === pool).reduce((sum, { tasks }) => sum + Number(tasks), 0);
    };
    await until(async () => (await queuedIn('default')) === 0);
    // The count includes the kept results of the sub-tasks.
    expect(await queuedIn('large')).toBeGreaterThanOrEqual(backlog.length);
    const received: string[] = [];
    await worker.work('absent', (task) => void received.push(task.text()), { concurrency: 1 });
    await until(() => received.length === backlog.length);
    expect(received).toEqual(backlog);
  },
  120_000,
);
