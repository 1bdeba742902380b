import { pythonOf } from '../../support/frameworks/environments.ts';
import type { Part } from '../part.ts';
import type { Rig } from '../rig.ts';
import { alternateRows, tableOf } from '../rounds.ts';
import { runProgram } from './program.ts';

const SIZES = [20, 200] as const;

/** Measures the CPU time for a unit of work in a short task, and in one of ten times the size. */
export async function growth(rig: Rig): Promise<Part> {
  const runs = await alternateRows<readonly [short: number, long: number]>(rig, {
    growth: () =>
      rig.broker({}, ({ port }) =>
        runProgram(pythonOf('python'), 'python/growth.py', { port, sizes: SIZES }),
      ),
  });
  return {
    text: `
**Long tasks.** These rows use the Python SDK without a framework. The _tool call_ appends 4 KB to a declared list. Its step stores only
that item, but compares the whole list. _Waking_ lasts from an input until the handler has passed its wait. Each earlier step has
streamed 200 tokens, or none. The handler repeats all its steps, so the difference between these two rows is the cost of the tokens.`,
    tables: [
      tableOf('Worker CPU in long tasks', runs, {
        [`${SIZES[0]} steps, ms`]: ([short]) => short,
        [`${SIZES[1]} steps, ms`]: ([, long]) => long,
        ratio: ([short, long]) => long / short,
      }),
    ],
    raw: runs,
  };
}
