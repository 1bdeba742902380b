/** Runs seeds in a thread. Throws the first violation, with the events that led to it and the command to replay it. */
import { workerData } from 'node:worker_threads';
import type { SeedJob } from './seeds.ts';
import type { RunSeed } from './simulations.ts';
import { SIMULATIONS } from './simulations.ts';

/** How many of the last events to show. */
const LINES = 120;

const { simulation, seeds } = workerData as SeedJob;
const runSeed: RunSeed = await SIMULATIONS[simulation].load();
for (const seed of seeds) {
  try {
    runSeed(seed);
  } catch (error) {
    const command = `make sim SEED=${seed} SIM=${simulation}`;
    const { message } = error as Error;
    throw new Error(`seed ${seed}: replay it with ${command}\n${message}\n${lastEvents(seed)}`, {
      cause: error,
    });
  }
}

/** The last events before the failure, from a second run of the same seed. */
function lastEvents(seed: number): string {
  const lines: string[] = [];
  try {
    runSeed(seed, (line) => lines.push(line));
    return 'a second run passed: the simulation is not deterministic';
  } catch {
    return lines.slice(-LINES).join('\n');
  }
}
