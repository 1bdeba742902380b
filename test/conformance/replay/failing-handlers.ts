/** Simple handlers that fail, and what every SDK must do with them. */
import type { Instruction, Program, Rescue } from './program.ts';
import { plainStep } from './program.ts';
import type { Rig } from './rig.ts';

const CALLS = {
  step: plainStep('charge', { failures: 1, rethrows: true }),
  'step with retry': plainStep('charge', { failures: 2, maxAttempts: 2, rethrows: true }),
  'sub-task': { do: 'request', fails: true },
} satisfies Record<string, Instruction>;

const REACTIONS = {
  nothing: [],
  step: [plainStep('release')],
  'sub-task': [{ do: 'request', fails: false }],
  sleep: [{ do: 'sleep', ms: 1 }],
} satisfies Record<string, Instruction[]>;

/**
 * When the call runs again, if the handler rethrows its error, throws its own error, or throws a permanent one. No call
 * runs again after a compensation, unless someone confirms that.
 */
const TABLE = [
  ['step', 'nothing', 'retry', 'retry', 'replay'],
  ['step', 'step', 'confirmed replay', 'confirmed replay', 'confirmed replay'],
  ['step', 'sub-task', 'confirmed replay', 'confirmed replay', 'confirmed replay'],
  ['step', 'sleep', 'retry', 'never', 'never'],
  ['step with retry', 'nothing', 'replay', 'replay', 'replay'],
  ['step with retry', 'step', 'confirmed replay', 'confirmed replay', 'confirmed replay'],
  ['step with retry', 'sub-task', 'confirmed replay', 'confirmed replay', 'confirmed replay'],
  ['step with retry', 'sleep', 'replay', 'never', 'never'],
  ['sub-task', 'nothing', 'replay', 'replay', 'replay'],
  ['sub-task', 'step', 'confirmed replay', 'confirmed replay', 'confirmed replay'],
  ['sub-task', 'sub-task', 'confirmed replay', 'confirmed replay', 'confirmed replay'],
  ['sub-task', 'sleep', 'replay', 'never', 'never'],
] as const;

export const FAILING_HANDLERS = TABLE.flatMap(([call, reaction, ...expected]) =>
  (['same', 'own', 'permanent'] as const).map((throws, index) => ({
    call,
    reaction,
    throws,
    expected: expected[index],
  })),
);

/** Runs a handler whose call fails only in the first run, and says when that call has run again. */
export async function whenCallRunsAgain(
  rig: Rig,
  { call, reaction, throws }: (typeof FAILING_HANDLERS)[number],
  isInStep = false,
): Promise<string> {
  const programWith = (changes: object): Program => {
    const rescue: Rescue = {
      do: 'rescue',
      call: { ...CALLS[call], ...changes },
      catch: REACTIONS[reaction],
      throws,
    };
    const saga = [plainStep('reserve'), rescue];
    const body = isInStep ? [plainStep('book', { body: saga, maxAttempts: 1, rethrows: true })] : saga;
    return { hasKeys: true, body: [...body, plainStep('end')] };
  };
  const recovered = Buffer.from(JSON.stringify(programWith({ failures: 0 })));
  const { evidence } = await rig.run({
    program: programWith({}),
    points: [],
    mutation: { delivery: ({ task }, run) => void (run > 1 && (task!.payload = recovered)) },
    deadLetters: { maxAttempts: 2, maxReplays: 1, recovers: true },
  });
  const when = evidence.lastRun === 0 ? 'never' : (evidence.replays[0] ?? 'retry');
  return evidence.warnings.length > 0 ? `${when} with a warning` : when;
}
