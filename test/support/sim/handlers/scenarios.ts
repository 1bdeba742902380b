/** What happens to the tasks of a random handler. The programs and the oracle are those of test/conformance/replay. */
import type { Timer } from '../../../../src/std/clock.ts';
import { Deployment } from '../../../conformance/replay/deployment.ts';
import { editable, edited, EDITS } from '../../../conformance/replay/edits.ts';
import { randomProgram } from '../../../conformance/replay/generator.ts';
import type { Mutation } from '../../../conformance/replay/interrupter.ts';
import { combined } from '../../../conformance/replay/interrupter.ts';
import type { Program } from '../../../conformance/replay/program.ts';
import { plainStep } from '../../../conformance/replay/program.ts';
import { checkStepReplay } from '../../../conformance/replay/step-replay.ts';
import type { Plan } from '../../../conformance/replay/trial.ts';
import { checkRules } from '../../../conformance/replay/trial.ts';
import type { RunSeed } from '../simulations.ts';
import { HandlerWorld } from './world.ts';

const SUBTASK_WAIT_MS = 8000;
/** A parent must have recorded its position after it has been idle for so long. */
const IDLE_MS = 5000;

type Scenario = (world: HandlerWorld, program: Program) => Promise<void>;

export const SCENARIOS = {
  async crashes(world, program) {
    checkRules([await world.rig.run({ program, points: randomPoints(world, 5), mutation: {} })]);
  },

  async restarts(world, program) {
    const { clock, random } = world;
    const points = randomPoints(world, 2);
    let count = 0;
    let isRunning = true;
    const pass = (): void => {
      if (!points.includes(++count)) return;
      const fault = world.pick(['stop', 'kill', 'disconnect'] as const);
      clock.after(
        random.float() * world.pick([1, 30, SUBTASK_WAIT_MS]),
        () => void (isRunning && world.inject(fault)),
      );
    };
    const mutation: Mutation = { write: pass, settlement: pass };
    checkRules([await world.rig.run({ program, points: [], mutation, subtasks: waiting(world) })]);
    isRunning = false;
  },

  async edit(world, original) {
    const program = editable(original);
    const after = edited(program, world.pick(Object.values(EDITS)), world.random);
    const mutation = new Deployment(program, after, world.pick(['rollback', 'mixed'] as const), world.random);
    checkRules([await world.rig.run({ program, edited: after, points: [], mutation })]);
  },

  async idleParent(world, { hasKeys, body }) {
    const { clock, random } = world;
    const program = editable({
      hasKeys,
      body: body.toSpliced(random.below(body.length), 0, { do: 'request', fails: false }),
    });
    const edit = random.chance(0.3) ? EDITS['reword a sub-task'] : world.pick(Object.values(EDITS));
    const after = edited(program, edit, random);
    const deployment = new Deployment(program, after, world.pick(['rollback', 'mixed'] as const), random);
    let restarts = 2;
    let idleSince: number | undefined;
    let timer: Timer | undefined;
    const restartIfIdle = (): void => {
      if (clock.now() - world.lastNoteAt < IDLE_MS) timer = clock.after(IDLE_MS / 4, restartIfIdle);
      else if (restarts-- > 0) {
        idleSince = world.lastNoteAt;
        void world.inject(world.pick(['stop', 'kill'] as const));
      }
    };
    const watch: Mutation = {
      delivery() {
        if (idleSince === world.lastNoteAt) deployment.chooseCode();
        idleSince = undefined;
        timer = clock.after(IDLE_MS, restartIfIdle);
      },
      settlement: () => timer?.cancel(),
    };
    const mutation = combined(watch, deployment);
    checkRules([
      await world.rig.run({ program, edited: after, points: [], mutation, subtasks: waiting(world) }),
    ]);
  },

  async deadLetters(world, { hasKeys, body }) {
    // A dead letter without a finished step would start anew.
    const program = { hasKeys, body: [plainStep('first'), ...body] };
    const points = randomPoints(world, 3).map((point) => point + 1);
    const deadLetters = { maxAttempts: 1, maxReplays: 10 };
    checkRules([await world.rig.run({ program, points, mutation: {}, deadLetters })]);
  },

  stepReplay: ({ rig }, program) => checkStepReplay(rig, program),
} satisfies Record<string, Scenario>;

export const runHandler = simulation(async (world, program) => {
  for (const scenario of Object.values(SCENARIOS)) await scenario(world, program);
});

export const runHandlerAtAllPoints = simulation(async ({ rig }, program) =>
  checkRules(await rig.runAtAllPoints(program)),
);

export function simulation(scenario: Scenario): RunSeed {
  return (seed, trace) => {
    const world = new HandlerWorld(seed, trace);
    const program = randomProgram(seed, { needsKeys: false, canCancel: true }, world.pick([0, 2]));
    return world.run(() => scenario(world, program));
  };
}

function randomPoints({ random }: HandlerWorld, count: number): number[] {
  let point = 0;
  return Array.from({ length: count }, () => (point += 1 + random.below(30 / count)));
}

function waiting(world: HandlerWorld): Plan['subtasks'] {
  return { do: world.pick(['ask', 'sleep'] as const), ms: SUBTASK_WAIT_MS };
}
