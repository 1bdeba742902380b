import { existsSync } from 'node:fs';
import type { Version } from '../../release/versions.ts';
import { crashAndDrain } from '../capacity/backlog.ts';
import { halfLoadOf } from '../half-load.ts';
import { busLoad } from '../load/bus.ts';
import type { LoadResult, Span } from '../load/meter.ts';
import { openLoad } from '../load/open.ts';
import { agents, standardShape } from '../load/shapes.ts';
import { MANY_AGENTS_ROWS } from '../many-agents/baseline.ts';
import type { Rig } from '../rig.ts';
import { TYPESCRIPT_ROW } from '../round-trips/baseline.ts';
import { measured } from '../run.ts';
import type { Target } from '../steps/load.ts';
import { resumeMs, runLoad } from '../steps/load.ts';
import { STREAM_ROWS } from '../streams/baseline.ts';
import { UnsupportedError } from '../unsupported.ts';
import { copySdk, withVersion } from '../versions.ts';
import { relayedTasks } from './relayed.ts';
import type { BaselineRow } from './row.ts';

const PYTHON_TASKS = 200;

/** The rows by name. Each version runs with its own Python or Go SDK and, except in `relayed`, with its default settings. */
export const ROWS: Readonly<Record<string, BaselineRow>> = {
  ...MANY_AGENTS_ROWS,
  sessions: {
    figures: ['small tasks/s', 'broker CPU, µs/task'],
    measure: (rig, version) =>
      saturate(rig, version, (port) => {
        const load = { ...standardShape(agents(16)), ...spanOf(rig, 2500, 2500), port, outstanding: 128 };
        return rig.load((child) => child.call('nativeLoad', load));
      }),
  },
  python: {
    figures: ['plain requests/s', 'CPU of Python, µs/request'],
    measure: (rig, version) =>
      fromPython(rig, version, async (target) => {
        const { perSecond, cpuUs } = await runLoad(target, 'plain', {
          ...spanOf(rig, 2500, 2500),
          tasks: PYTHON_TASKS,
        });
        return [perSecond, cpuUs];
      }),
  },
  typescript: TYPESCRIPT_ROW,
  steps: needingSteps({
    figures: ['steps/s', 'CPU of Python, µs/step', 'resuming 1,000 steps, ms'],
    measure: (rig, version) =>
      fromPython(rig, version, async (target) => {
        const options = { ...spanOf(rig, 2000, 2500), tasks: PYTHON_TASKS, steps: 50, threads: false };
        const { perSecond, cpuUs } = await runLoad(target, 'loop', options);
        return [perSecond, cpuUs, await resumeMs(target)];
      }),
  }),
  unary: {
    figures: ['unary publishes/s', 'broker CPU, µs/call'],
    measure: (rig, version) => saturate(rig, version, (port) => busLoad(port, spanOf(rig, 3500, 3000))),
  },
  http: {
    figures: ['requests of 1 KB/s', 'broker CPU, µs/request'],
    measure: (rig, version) =>
      saturate(rig, version, (port, httpPort) => {
        const load = { ...spanOf(rig, 6000, 4000), sdk: version.sdk, port, httpPort };
        return rig.load((child) => child.call('httpLoad', load));
      }),
  },
  relayed: {
    figures: ['relayed tasks/s', 'CPU of three brokers and NATS, µs/task'],
    async measure(rig, version) {
      const { perSecond, serversUs } = await relayedTasks(rig, version, spanOf(rig, 5000, 2000));
      return [perSecond, serversUs];
    },
  },
  'half-load': {
    figures: ['half of its own saturated rate, tasks/s', 'routing, p50, ms', 'routing, p99, ms'],
    measure: (rig, version) =>
      withVersion(rig, version, {}, async (port) => {
        const load = await halfLoadOf(rig, port, spanOf(rig, 1500, 2500));
        const { p50, p99 } = await openLoad(load);
        return [load.tasksPerSecond, p50, p99];
      }),
  },
  // Their worker emits the tokens from a step, as the adapters do.
  ...Object.fromEntries(Object.entries(STREAM_ROWS).map(([name, row]) => [name, needingSteps(row)])),
  backlog: {
    figures: ['peak RSS while queueing, MiB', 'peak RSS while draining after a crash, MiB', 'draining, MB/s'],
    isOptional: true,
    async measure(rig, version) {
      const { queuePeakMib, drainPeakMib, drainMbPerSecond } = await crashAndDrain(
        rig,
        version,
        rig.quick ? 0.2 : 3,
      );
      return [queuePeakMib, drainPeakMib, drainMbPerSecond];
    },
  },
};

/** The row, refused for versions before 0.3.0. */
function needingSteps(row: BaselineRow): BaselineRow {
  return {
    ...row,
    measure(rig, version) {
      if (!existsSync(version.path('docs/guides/steps.md')))
        throw new UnsupportedError(`${version.name} has no steps`);
      return row.measure(rig, version);
    },
  };
}

function spanOf({ quick }: Rig, warmMs: number, measureMs: number): Span {
  return quick ? { warmMs: 500, measureMs: 1000 } : { warmMs, measureMs };
}

/** The rate of a closed loop, and the broker's CPU time per task. */
function saturate(
  rig: Rig,
  version: Version,
  load: (port: number, httpPort: number) => Promise<LoadResult>,
): Promise<number[]> {
  return withVersion(rig, version, {}, async (port, { daemon, httpPort }) => {
    const { perSecond, serversUs } = await measured(
      () => daemon.usage().cpuUs,
      () => load(port, httpPort),
    );
    return [perSecond, serversUs];
  });
}

function fromPython(
  rig: Rig,
  version: Version,
  run: (target: Target) => Promise<number[]>,
): Promise<number[]> {
  return withVersion(rig, version, {}, (port) =>
    run({ system: 'agenthub', port, sdk: copySdk(version, rig.folder) }),
  );
}
