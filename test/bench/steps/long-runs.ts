import { median, short } from '../figures.ts';
import type { Rig } from '../rig.ts';
import { runLoad } from './load.ts';
import type { Part } from '../part.ts';

const [FEW, MANY] = [100, 1000];
/** How many steps on each side of a step count for its time. */
const AROUND = 5;

const method = (tasks: number): string => `
**Long runs.** One task at a time, with steps of 2 KB. The time of the 10th and of the 1,000th step is the median of that step and
the ${AROUND} on each side. To resume, a task with ${FEW} or 1,000 steps gets the answer to its question; the time runs until its
handler has passed that question. Each figure is from ${tasks === 1 ? 'one task' : `${tasks} tasks`}, after one for warm-up.`;

/** Measures how the time of a step and of a resumption grows with the journal. */
export async function longRuns(rig: Rig): Promise<Part> {
  const tasks = rig.quick ? 1 : 7;
  rig.showProgress('long runs');
  const sizes = Array.from({ length: tasks + 1 }, () => [FEW, MANY]).flat();
  const [[, ...stepMs], [, , ...resumeMs]] = await rig.broker({}, async ({ port }) => {
    const target = { system: 'agenthub', port } as const;
    const growth = await runLoad(target, 'growth', { tasks: tasks + 1, steps: MANY + AROUND });
    return [growth, await runLoad(target, 'resume', { sizes })] as const;
  });
  const step = (number: number): number =>
    median(stepMs.flatMap((times) => times.slice(number - 1 - AROUND, number + AROUND)));
  const resume = (size: number): number => median(resumeMs.filter((_, index) => sizes[index] === size));
  const raw = { tenthMs: step(10), thousandthMs: step(MANY), fewMs: resume(FEW), manyMs: resume(MANY) };
  return {
    text: method(tasks),
    results: [
      {
        name: 'Time of the 1,000th step, relative to the 10th (goal ≤ 1.2 ×)',
        value: `${short(raw.thousandthMs / raw.tenthMs)} ×`,
      },
      {
        name: 'Time to resume a task with 1,000 steps, relative to 100 (goal ≤ 12 ×)',
        value: `${short(raw.manyMs / raw.fewMs)} ×`,
      },
    ],
    tables: [
      {
        title: 'Long runs',
        columns: ['', 'ms'],
        rows: [
          ['the 10th step', short(raw.tenthMs)],
          ['the 1,000th step', short(raw.thousandthMs)],
          ['resuming with 100 steps', short(raw.fewMs)],
          ['resuming with 1,000 steps', short(raw.manyMs)],
        ],
      },
    ],
    raw,
  };
}
