import type { Rig } from '../rig.ts';
import { highestLoad } from './highest-rate.ts';
import type { Deployment, Figures, Phases, System } from './loads.ts';
import { inTime, measureLoad } from './loads.ts';
import { SSE } from './sse/streams.ts';
import { PYTHON_SYSTEMS, SSE_SYSTEMS, STACK_SYSTEMS } from './systems.ts';

/** The concurrent chats in Python, and through the whole stack. */
export const CHATS = { python: 300, stack: 50 } as const;

/** How often and how long the systems are measured. */
export interface Method {
  readonly rounds: number;
  readonly load: Phases;
  /** A load in the search for the highest rate. */
  readonly trial: Phases;
  /** The steps in which that search doubles the number of chats. */
  readonly perDoubling: number;
}

/** What one round has measured of a system. */
export interface Run {
  firstTokenMs?: number;
  load?: Figures;
  /** The highest load that it has kept up with, or `null` if there was none. */
  highest?: Figures | null;
}

/** The rounds of each system that was measured, by its name. */
export type Runs = Readonly<Record<string, readonly Run[]>>;

/** The `raw` field of the JSON file. */
export type StreamsData = Readonly<Record<'python' | 'sse' | 'stack', Runs>>;

/** Measures one figure. `previous` is the system's run of the round before. */
type Step<Running> = (deployment: Running, previous: Run | undefined) => Promise<Run>;

/** Runs the steps that `--match` selects: a regular expression for texts such as `python-cpu AgentHub`. */
export async function measureStreams(rig: Rig, method: Method): Promise<StreamsData> {
  const firstToken = async (deployment: { firstToken: () => Promise<number> }): Promise<Run> => ({
    firstTokenMs: await inTime(deployment.firstToken()),
  });
  const load =
    (chats: number): Step<Deployment> =>
    async (deployment) => ({ load: await measureLoad(deployment, chats, method.load) });
  const highest: Step<Deployment> = async (deployment, previous) => {
    const trial = async (chats: number): Promise<Figures> => {
      const figures = await measureLoad(deployment, chats, method.trial);
      rig.showProgress(`${chats} chats: p99 ${Math.round(figures.p99)} ms`);
      return figures;
    };
    const scale = { chats: CHATS.python, perDoubling: method.perDoubling };
    return { highest: (await highestLoad(trial, scale, previous?.highest?.chats)) ?? null };
  };
  return {
    python: await alternate(rig, method, PYTHON_SYSTEMS, {
      'python-first-token': firstToken,
      'python-cpu': load(CHATS.python),
      'python-rate': highest,
    }),
    sse: await alternate(rig, method, SSE_SYSTEMS, { sse: load(SSE.streams) }),
    stack: await alternate(rig, method, STACK_SYSTEMS, {
      'stack-first-token': firstToken,
      'stack-cpu': load(CHATS.stack),
    }),
  };
}

/** In each round, each system runs its steps in new processes. */
async function alternate<Running extends Deployment>(
  rig: Rig,
  { rounds }: Method,
  systems: readonly System<Running>[],
  steps: Readonly<Record<string, Step<Running>>>,
): Promise<Runs> {
  const runs: Record<string, Run[]> = {};
  for (let round = 1; round <= rounds; round++) {
    for (const { name, run } of systems) {
      const selected = Object.entries(steps).filter(([step]) => RegExp(rig.match).test(`${step} ${name}`));
      if (selected.length === 0) continue;
      const figures: Run = {};
      await run(rig, async (deployment) => {
        for (const [step, measure] of selected) {
          rig.showProgress(`round ${round} of ${rounds}: ${step} ${name}`);
          Object.assign(figures, await measure(deployment, runs[name]?.at(-1)));
        }
      });
      (runs[name] ??= []).push(figures);
    }
  }
  return runs;
}
