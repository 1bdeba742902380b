import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { connect } from '../../src/client/index.ts';
import { onReplicas, withThreeNats } from '../bench/nats.ts';
import { ServeProcess } from '../support/brokers/serve.ts';
import { until } from '../support/inbox.ts';

const AGENTS = 100;
const IN_FLIGHT = 32;

async function shardsOf({ http }: ServeProcess): Promise<number> {
  const capacity = await (await fetch(`http://${http}/capacity`)).json();
  return capacity.shards.length;
}

test('a default cluster grows from one broker to ten under load, and answers every request', async () => {
  const dir = mkdtempSync(join(tmpdir(), 'agenthub-growth-'));
  await withThreeNats(
    async (servers) => {
      const brokers: ServeProcess[] = [];
      const addBroker = async () => {
        const flags = { ...onReplicas(servers), 'service-name': `b${brokers.length}` };
        const args = Object.entries(flags).flatMap(([name, value]) => [`--${name}`, value]);
        brokers.push(new ServeProcess(join(dir, `${brokers.length}`), args));
        await brokers.at(-1)!.ready();
      };
      try {
        await addBroker();
        const address = brokers[0]!.grpc;
        const [web, agents] = [await connect({ address }), await connect({ address })];
        for (let agent = 0; agent < AGENTS; agent++) await agents.work(`a${agent}`, (task) => task.text());

        let [isGrowing, sent, answered] = [true, 0, 0];
        const failures: string[] = [];
        const users = Array.from({ length: IN_FLIGHT }, async () => {
          while (isGrowing) {
            const payload = `${sent++}`;
            const answer = await web.request({ to: `a${sent % AGENTS}`, payload }).then(
              (result) => result.text(),
              (error) => `${error}`,
            );
            if (answer === payload) answered++;
            else failures.push(`${payload}: ${answer}`);
          }
        });
        while (brokers.length < 10) {
          await addBroker();
          await until(async () => (await shardsOf(brokers.at(-1)!)) > 0);
          const before = answered;
          await until(() => answered > before + AGENTS);
        }
        await until(async () => {
          const counts = await Promise.all(brokers.map(shardsOf));
          return Math.min(...counts) > 0 && counts.reduce((sum, count) => sum + count) === 16;
        });
        isGrowing = false;
        await Promise.all(users);
        await Promise.all([web.close(), agents.close()]);
        expect({ failures, answered }).toEqual({ failures: [], answered: sent });
      } finally {
        await Promise.all(brokers.map((broker) => broker.end('SIGKILL')));
      }
    },
    { folder: dir, maxStore: 2 ** 40 },
  ).finally(() => rmSync(dir, { recursive: true, force: true }));
});
