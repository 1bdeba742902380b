import type { Rig } from '../rig.ts';
import type { Runs } from '../rounds.ts';
import { alternate } from '../rounds.ts';
import type { IdleTimes } from './chats.ts';
import { highestLoad } from './highest-load.ts';
import type { ChatDeployment, Deployment, Figures, Phases, System } from './loads.ts';
import { inTime, measureLoad } from './loads.ts';
import { SSE } from './sse/streams.ts';
import { PYTHON_SYSTEMS, SSE_SYSTEMS, STACK_SYSTEMS } from './systems.ts';

/** The concurrent chats in Python, and through the whole stack. */
export const CHATS = { python: 300, stack: 15 } as const;

/** The highest p99 delay of a load that a system keeps up with. */
export const MAX_P99_MS = 100;

/** How long the systems are measured. */
export interface Method {
  readonly quick: boolean;
  readonly load: Phases;
  /** A load in the search for the highest rate. */
  readonly trial: Phases;
  /** How long the result of that search is measured. */
  readonly confirmMs: number;
  /** The steps in which that search doubles the number of chats. */
  readonly perDoubling: number;
}

/** What one round has measured of a system. */
export interface Run extends Partial<IdleTimes> {
  load?: Figures;
  /** The highest load that it has kept up with, or `null` if there was none. */
  highest?: Figures | null;
}

/** The `raw` field of the JSON file. */
export type StreamsData = Readonly<Record<'python' | 'sse' | 'stack', Runs<Run>>>;

/** Measures one figure. `previous` is the system's run of the round before. */
type Step<Running> = (deployment: Running, previous: Run | undefined) => Promise<Run>;

/** Runs the steps that `--match` selects: a regular expression for texts such as `python-cpu AgentHub`. */
export async function measureStreams(rig: Rig, method: Method): Promise<StreamsData> {
  const firstToken: Step<ChatDeployment> = (deployment) => inTime(deployment.firstToken());
  const load =
    (chats: number): Step<Deployment> =>
    async (deployment) => ({ load: await measureLoad(deployment, chats, method.load) });
  const highest: Step<Deployment> = async (deployment, previous) => {
    const measure = async (chats: number, phases = method.trial): Promise<Figures> => {
      const figures = await measureLoad(deployment, chats, phases);
      rig.showProgress(`${chats} chats: p99 ${Math.round(figures.p99)} ms`);
      return figures;
    };
    const confirm = (chats: number): Promise<Figures> =>
      measure(chats, { ...method.trial, measureMs: method.confirmMs });
    const keepsUp = ({ p99 }: Figures): boolean => p99 <= MAX_P99_MS;
    const search = { chats: CHATS.python, perDoubling: method.perDoubling, measure, confirm, keepsUp };
    return { highest: (await highestLoad(search, previous?.highest?.chats)) ?? null };
  };
  return {
    python: await compare(rig, PYTHON_SYSTEMS, {
      'python-first-token': firstToken,
      'python-cpu': load(CHATS.python),
      'python-rate': highest,
    }),
    sse: await compare(rig, SSE_SYSTEMS, { sse: load(SSE.streams) }),
    stack: await compare(rig, STACK_SYSTEMS, {
      'stack-first-token': firstToken,
      'stack-cpu': load(CHATS.stack),
    }),
  };
}

/** In each round, each system runs its steps in new processes. */
function compare<Running extends Deployment>(
  rig: Rig,
  systems: readonly System<Running>[],
  steps: Readonly<Record<string, Step<Running>>>,
): Promise<Runs<Run>> {
  const contenders = systems.flatMap(({ name, run }) => {
    const selected = Object.entries(steps).filter(([step]) => RegExp(rig.match).test(`${step} ${name}`));
    let previous: Run | undefined;
    const measureAll = async (deployment: Running): Promise<Run> => {
      const figures: Run = {};
      for (const [step, measure] of selected) {
        rig.showProgress(`${step} ${name}`);
        Object.assign(figures, await measure(deployment, previous));
      }
      return (previous = figures);
    };
    return selected.length === 0 ? [] : [[name, () => run(rig, measureAll)] as const];
  });
  return alternate(rig, Object.fromEntries(contenders));
}
