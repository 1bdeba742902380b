import { BrokenRule } from '../../../conformance/replay/trial.ts';
import { InvariantViolation } from '../checkers/ledger.ts';
import { anyChange, edit, fixDuringDelay, idleParent } from './edit-scenarios.ts';
import { allPoints, crashes, deadLetters, restarts, stepReplay } from './scenarios.ts';
import { HandlerWorld } from './world.ts';

// The last fault of `restarts` may outlast its task, so no scenario may follow it.
export const runHandler = simulation(crashes, edit, restarts);
export const runAllPoints = simulation(allPoints);
export const runChanges = simulation(anyChange, fixDuringDelay, idleParent);
export const runReplays = simulation(deadLetters, stepReplay);

/** Each seed has one random handler and a new broker, and runs the scenarios in turn. */
function simulation(...scenarios: ((world: HandlerWorld) => Promise<void>)[]) {
  return async (seed: number, trace?: (line: string) => void) => {
    const world = new HandlerWorld(seed, trace);
    try {
      await world.run(async () => {
        for (const scenario of scenarios) await scenario(world);
      });
    } catch (error) {
      throw error instanceof BrokenRule ? new InvariantViolation(error.message) : error;
    }
  };
}
