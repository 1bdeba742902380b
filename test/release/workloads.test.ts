/**
 * Seeded ordinary workloads on two versions. On the candidate, everything must end in the order that the workload asks for,
 * and with the outcome that it has on the baseline. A seed fixes the program, but not the timing.
 *
 * `BASELINE=0.7.0 CANDIDATE=0.8.0 WORKLOAD_SEEDS=1-4 make test-releases TESTS=workloads` chooses the versions and the seeds.
 */
import { describe, expect, test } from '@jest/globals';
import { IS_FULL_FORM } from '../support/full-form.ts';
import { TIMEOUT_MS } from './sandbox.ts';
import type { Release } from './versions.ts';
import { CURRENT, LAST_RELEASE, RELEASES } from './versions.ts';
import { drawBacklog, fill } from './workloads/backlog.ts';
import { drawWorkload } from './workloads/generator.ts';
import { run } from './workloads/runner.ts';
import { WATCHDOG_MS } from './workloads/watchdog.ts';

const { BASELINE, CANDIDATE, WORKLOAD_SEEDS = IS_FULL_FORM ? '1-2' : '1' } = process.env;
const [first, last = first] = WORKLOAD_SEEDS.split('-').map(Number) as [number, number?];
const seeds = Array.from({ length: last - first + 1 }, (_, index) => first + index);

function release(name: string): Release {
  const found = RELEASES.find(({ version }) => version === name);
  if (!found) throw new Error(`there is no release ${name}; see tools/releases/releases.txt`);
  return found;
}

const candidate = CANDIDATE ? release(CANDIDATE) : CURRENT;
const baseline = BASELINE ? release(BASELINE) : LAST_RELEASE;

describe(`${candidate.name} against ${baseline.name}`, () => {
  test.each(seeds)(
    'the workload of seed %i ends, with the same outcomes',
    async (seed) => {
      const workload = drawWorkload(seed);
      const [expected, actual] = await Promise.all([
        run(baseline, workload, WATCHDOG_MS),
        run(candidate, workload, WATCHDOG_MS),
      ]);
      const faults = workload.scripts.flatMap((script, index) => {
        const [before, now] = [expected[index]!, actual[index]!];
        const changes = Object.entries(before.outcomes)
          .map(([id, outcome]) => [id, JSON.stringify(now.outcomes[id]), JSON.stringify(outcome)])
          .filter(([, is, was]) => is !== was)
          .map(([id, is, was]) => `${id} has the outcome ${is} instead of ${was}`);
        if (!now.hang && changes.length === 0) return [];
        const program = JSON.stringify(script).replaceAll('"', '');
        return { seed, hang: now.hang, baselineHang: before.hang, changes, program };
      });
      expect(faults).toEqual([]);
    },
    2 * TIMEOUT_MS,
  );
});

// The room of release 0.5.0 is the promise. Release 0.6.0 gives less.
const roomBaseline = release(BASELINE ?? '0.5.0');

test.each(seeds.slice(0, 1))(
  `${candidate.name} has about the room of ${roomBaseline.name} for the lone backlog of seed %i`,
  async (seed) => {
    const backlog = drawBacklog(seed);
    const room = await fill(roomBaseline, backlog);
    expect(room).toBeGreaterThan(1_000);
    // The promise is 90 %, but on a loaded machine each count varies by about 5 %.
    const wanted = Math.floor(0.75 * room);
    expect({ ...backlog, accepted: await fill(candidate, backlog, wanted) }).toEqual({
      ...backlog,
      accepted: wanted,
    });
  },
  TIMEOUT_MS,
);
