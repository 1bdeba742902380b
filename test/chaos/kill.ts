import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { AgentGroup } from '../support/load/agent-group.ts';
import { until } from '../support/inbox.ts';
import { Ledger } from '../support/load/ledger.ts';
import { freePort } from '../support/network/ports.ts';
import { SeededRandom } from '../support/random.ts';
import { ServeProcess } from '../support/brokers/serve.ts';
import { SOAK_MS, soak } from '../support/load/soak.ts';

const SEED = Number(process.env['SEED'] ?? 7);
const SHARED = 'type:chaos';

/** Defines a test that kills a broker with a file log under load, at least `kills` times. */
export function testKills(kills: number): void {
  const dir = mkdtempSync(join(tmpdir(), 'agenthub-kill-'));
  const random = new SeededRandom(SEED);

  let broker: ServeProcess;
  let agentGroups: readonly AgentGroup[] = [];

  afterAll(async () => {
    await broker.end('SIGKILL');
    await Promise.all(agentGroups.map((agentGroup) => agentGroup.close()));
    rmSync(dir, { recursive: true, force: true });
  });

  /** Starts a broker with the same folder and port as its predecessors. */
  function serve(port: number): ServeProcess {
    return new ServeProcess(join(dir, 'data'), [
      ...['--grpc-port', `${port}`, '--data-sync', 'always', '--data-segment-bytes', '1MiB', '--shards', '4'],
      ...['--delivery-max-attempts', '255', '--delivery-backoff-initial-ms', '1ms'],
    ]);
  }

  test(
    `a broker that is killed ${kills} times under load loses no acknowledged task (SEED=${SEED})`,
    async () => {
      const ledger = new Ledger((orderingKey) => !orderingKey.startsWith(SHARED));
      const port = await freePort();
      // The first broker exits normally, to fill the compile cache.
      await (await serve(port).ready()).end('SIGTERM');
      broker = await serve(port).ready();
      agentGroups = await Promise.all(
        ['ann', 'ben'].map((name) => AgentGroup.start(name, broker.grpc, SHARED, ledger, random)),
      );
      const another = soak(kills);
      for (let round = 0; another(round); round++) {
        // Sometimes while the broker starts or recovers, mostly when all agent groups are connected again.
        const starting = random.chance(0.2);
        if (!starting) await until(() => agentGroups.every(({ connected }) => connected));
        await new Promise((resolve) => setTimeout(resolve, random.below(starting ? 1000 : 150)));
        await broker.end('SIGKILL');
        broker = serve(port);
        if (ledger.faults.length > 0) break;
      }
      expect(ledger.faults).toEqual([]);

      await broker.ready();
      await Promise.all(agentGroups.map((agentGroup) => agentGroup.stopPublishing()));
      const deadline = Date.now() + 60_000;
      await until(() => ledger.missing().length === 0 || Date.now() > deadline);
      expect(ledger.missing()).toEqual([]);
      expect(ledger.faults).toEqual([]);
      expect(ledger.ended).toBe(ledger.acknowledged);
      // Check that there was load, and that the kills hit tasks in flight.
      expect(ledger.acknowledged).toBeGreaterThan(kills * 20);
      expect(ledger.redelivered).toBeGreaterThan(0);
      expect((await broker.end('SIGTERM')).code).toBe(0);
    },
    180_000 + kills * 10_000 + SOAK_MS,
  );
}
