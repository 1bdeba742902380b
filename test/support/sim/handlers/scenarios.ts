/** What happens to one task of an unchanged random handler. Such a task is never held, and gets no warning. */
import type { Timer } from '../../../../src/std/clock.ts';
import { SlotChange } from '../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { replayable } from '../../../conformance/replay/edits.ts';
import type { Mutation } from '../../../conformance/replay/interrupter.ts';
import { checkStepReplay } from '../../../conformance/replay/step-replay.ts';
import { checkRules } from '../../../conformance/replay/trial.ts';
import type { HandlerWorld } from './world.ts';

const SUBTASK_WAIT_MS = 8000;
/** Most tasks have fewer writes and settlements. */
const MAX_POINT = 40;

/** Up to five runs are interrupted at a write or a settlement. */
export async function crashes(world: HandlerWorld): Promise<void> {
  await world.check({ program: world.program(), points: randomPoints(world, 5) });
}

/** Unlike the other scenarios, this one runs a task for each write and settlement. */
export async function allPoints(world: HandlerWorld): Promise<void> {
  checkRules(await world.rig.runAtAllPoints(world.program()));
}

/** The worker is stopped, killed or disconnected, while it works or while it awaits sub-tasks that ask or sleep. */
export async function restarts(world: HandlerWorld): Promise<void> {
  const { clock, random } = world;
  const points = randomPoints(world, 2);
  const faults: Timer[] = [];
  let point = 0;
  const injectWithin = (ms: number): void => {
    // A third crash could make the task a poison task.
    const fault = world.pick(['stop', 'disconnect', faults.length < 2 ? 'kill' : 'stop'] as const);
    faults.push(clock.after(random.float() * ms, () => void world.inject(fault)));
  };
  const pass = (): void => {
    if (points.includes(++point)) injectWithin(world.pick([1, 30]));
  };
  const mutation: Mutation = {
    write: ({ slot }) =>
      slot === SlotChange.RELEASE && faults.length < 3 ? injectWithin(SUBTASK_WAIT_MS) : pass(),
    settlement: pass,
  };
  const subtasks = { do: world.pick(['ask', 'sleep'] as const), ms: SUBTASK_WAIT_MS };
  await world.check({ program: world.program(), mutation, subtasks });
  for (const fault of faults) fault.cancel();
}

/** Each interruption makes the task a dead letter, which is replayed. */
export async function deadLetters(world: HandlerWorld): Promise<void> {
  await world.check({
    program: replayable(world.program()),
    points: randomPoints(world, 3).map((point) => point + 1),
    deadLetters: { maxAttempts: 1, maxReplays: 10 },
  });
}

/** A replay from a step keeps inputs and sleeps. Without keys, new results could give those to other calls. */
export function stepReplay(world: HandlerWorld): Promise<void> {
  return checkStepReplay(world.rig, world.program({ needsKeys: true }));
}

function randomPoints({ random }: HandlerWorld, count: number): number[] {
  let point = 0;
  return Array.from({ length: count }, () => (point += 1 + random.below(MAX_POINT / count)));
}
