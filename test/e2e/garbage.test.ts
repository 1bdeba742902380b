import { tmpdir } from 'node:os';
import { expect, test } from '@jest/globals';
import { agents, standardShape } from '../bench/load/shapes.ts';
import { withNats } from '../bench/nats.ts';
import { Rig } from '../bench/rig.ts';

const rig = new Rig({ quick: true, folder: tmpdir(), profile: undefined, match: '', showProgress() {} });

// Otherwise there is a full collection every few seconds. One misplaced Map or array is enough; see `ChurnMap`.
test('tasks that pass through a broker on NATS leave almost nothing in the old generation', async () => {
  await withNats(({ url }) =>
    rig.broker({ 'data-log': 'jetstream', 'nats-servers': url }, ({ child, port }) =>
      rig.load(async (load) => {
        const shape = { ...standardShape(agents(16)), port, outstanding: 64, warmMs: 0, measureMs: 1000 };
        let turns = 0;
        const pass = async (minTasks: number): Promise<number> => {
          let tasks = 0;
          while (tasks < minTasks)
            tasks += (await load.call('nativeLoad', { ...shape, first: 1e8 * ++turns })).tasks;
          return tasks;
        };
        // Warm up until the deduplication windows are full.
        await pass(1_200_000);
        await child.call('usage', { collect: true });
        const before = await child.call('oldBytes', undefined);
        await child.call('forgetPauses', undefined);
        const tasks = await pass(500_000);
        const after = await child.call('oldBytes', undefined);
        const { longestMajorMs } = await child.call('usage', { collect: false });
        expect(longestMajorMs).toBe(0);
        // The log record alone has 200 bytes per task.
        expect((after - before) / tasks).toBeLessThan(100);
      }),
    ),
  );
}, 360_000);
