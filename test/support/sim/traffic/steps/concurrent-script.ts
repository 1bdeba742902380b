import { Outcome } from '../../../../../src/core/shard/state.ts';
import type { SeededRandom } from '../../../random.ts';
import type { Action, Call, Group, ScriptOptions } from './script.ts';
import { drawScript, INPUT_NAMES, LONG_SLEEP_MS } from './script.ts';

/** Nobody sends this input, and nobody wakes such a sleep. So a race with them ends only if its other calls continue the task. */
export const UNSENT_INPUT = 'never';
export const ENDLESS_MS = 2 * LONG_SLEEP_MS;

const OUTCOMES = [Outcome.succeeded, Outcome.failed, Outcome.cancelled, Outcome.expired];

/** Draws a handler with replay version 2 or, as during an upgrade, sometimes with version 1. */
export function drawConcurrentScript(random: SeededRandom, options: ScriptOptions): Action[] {
  if (random.chance(0.1)) return drawScript(random, options);
  const { slowdown, maxResultBytes, levels } = options;
  let names = 0;
  const drawName = (): string => `a${++names}`;
  const drawMs = (): number => (1 + random.below(80)) * slowdown;
  const drawEmit = (): Action => ({ kind: 'emit', name: drawName() });
  const drawCall = (inputName: string | undefined): Call => {
    const [share, name] = [random.float(), drawName()];
    const timeoutMs = random.chance(0.4) ? drawMs() : 0;
    if (share < 0.12 && levels > 0)
      return {
        kind: 'request',
        name,
        script: drawConcurrentScript(random, { ...options, levels: levels - 1 }),
      };
    if (share < 0.4) {
      const body = Array.from({ length: random.below(3) }, drawEmit);
      const resultBytes = random.below(random.chance(0.6) ? 40 : maxResultBytes);
      return { kind: 'step', name, body, resultBytes, isOptional: false };
    }
    if (share < 0.6 && inputName) return { kind: 'receive', name: inputName, timeoutMs };
    if (share < 0.66 && inputName) return { kind: 'take', name: inputName };
    if (share < 0.85) return { kind: 'ask', name, timeoutMs };
    return { kind: 'sleep', name, ms: random.chance(0.2) ? LONG_SLEEP_MS : drawMs() };
  };
  const drawGroup = (): Group => {
    const calls = Array.from({ length: 1 + random.below(3) }, (_, index) => drawCall(INPUT_NAMES[index]));
    const isRace = random.chance(0.5);
    if (isRace && random.chance(0.3)) calls.push({ kind: 'sleep', name: drawName(), ms: ENDLESS_MS });
    if (isRace && random.chance(0.3)) calls.push({ kind: 'receive', name: UNSENT_INPUT, timeoutMs: 0 });
    return { kind: 'group', name: drawName(), calls, isRace, staysForTimers: random.chance(0.2) };
  };
  const drawAction = (): Action => {
    if (random.chance(0.7)) return random.chance(0.4) ? drawEmit() : drawGroup();
    const always = random.below(OUTCOMES.length);
    return {
      kind: 'cleanup',
      name: drawName(),
      on: OUTCOMES.filter((_, index) => index === always || random.chance(0.5)),
    };
  };
  return [...Array.from({ length: 1 + random.below(5) }, drawAction), drawGroup()];
}
