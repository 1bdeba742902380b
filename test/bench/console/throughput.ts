import { setTimeout as sleep } from 'node:timers/promises';
import type { Span } from '../load/meter.ts';
import { agents, standardShape } from '../load/shapes.ts';
import type { Rig } from '../rig.ts';
import type { Run } from '../run.ts';
import { measured } from '../run.ts';
import type { Site } from './data.ts';
import type { Poll } from './replay.ts';
import { Replay } from './replay.ts';

const SHAPE = standardShape(agents(16, 'load'));

/** The runs of a saturated broker, by turn. */
export interface Turns {
  readonly open: Run[];
  readonly closed: Run[];
}

/** What open consoles cost an otherwise idle broker. */
export interface IdleCost {
  /** The additional CPU time, as a share of one core. */
  readonly cpuShare: number;
  readonly requestsPerSecond: number;
}

/** Saturates the broker with and without the polls, in alternating order. */
export function saturate(
  rig: Rig,
  { child, port, origin }: Site,
  polls: readonly Poll[],
  { turns, span }: { readonly turns: number; readonly span: Span },
): Promise<Turns> {
  return rig.load(async (load) => {
    const replay = new Replay(origin, polls);
    let first = 0;
    const run = async (): Promise<Run> => {
      first += 1e9;
      const options = { ...SHAPE, ...span, port, outstanding: 128, first };
      return (await measured(child, () => load.call('nativeLoad', options))).run;
    };
    // Warms up the broker and the load generator.
    await replay.during(run);
    const runs: Turns = { open: [], closed: [] };
    for (let turn = 1; turn <= turns; turn++) {
      rig.showProgress(`saturated, turn ${turn} of ${turns}`);
      if (turn % 2 === 0) runs.closed.push(await run());
      runs.open.push(await replay.during(run));
      if (turn % 2 === 1) runs.closed.push(await run());
    }
    return runs;
  });
}

/** Compares the CPU time of the broker without load, for `ms` milliseconds with the polls and as long without. */
export async function idleCost(
  { child, origin }: Site,
  polls: readonly Poll[],
  ms: number,
): Promise<IdleCost> {
  const cpuShare = async (): Promise<number> => {
    const before = await child.call('usage', { collect: false });
    await sleep(ms);
    const after = await child.call('usage', { collect: false });
    return (after.cpuUs - before.cpuUs) / 1000 / ms;
  };
  const replay = new Replay(origin, polls);
  const closed = await cpuShare();
  const open = await replay.during(cpuShare);
  return { cpuShare: open - closed, requestsPerSecond: (replay.responses / ms) * 1000 };
}
