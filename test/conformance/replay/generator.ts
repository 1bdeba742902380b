/** Draws handlers that follow the rules of the manual, so that none of them may be held, or fail for a mistake. */
import { SeededRandom } from '../../support/random.ts';
import { instructionsOf, mapBlocks } from './edits.ts';
import type { Block, Instruction, Join, Program, Step } from './program.ts';
import { plainStep } from './program.ts';

const HOUR_MS = 3_600_000;
/** Long enough to free the worker, even after the jitter. */
export const LONG_BACKOFF_MS = 11_000;
/** Longer than the quiet period before a suspension. */
export const COLD_CACHE_MS = 400;
const MAX_DEPTH = 3;
/** After so many calls, a program only completes its open blocks. */
const CALLS = 9;

/** What the concurrency of a language requires and allows. */
export interface Dialect {
  readonly needsKeys: boolean;
  readonly canCancel: boolean;
}

/** What an instruction may do where it stands. */
interface Place {
  readonly depth: number;
  readonly isInStep: boolean;
  readonly mayWait: boolean;
  /** False in all inner steps too. */
  readonly mayEmit: boolean;
  /** Whether it is in a branch of its scope, and whether the time that the branch takes decides anything. */
  readonly isInBranch: boolean;
  readonly isTimed: boolean;
  /** Whether a `try` catches its error, and whether its error would end the attempt at once. */
  readonly mayThrow: boolean;
  readonly mayEndAttempt: boolean;
  /** Whether its scope throws an error of its own. That may be a wrapped error, so the next try repeats a call that has failed. */
  readonly isInFailingStep: boolean;
  /** Only one `receive` of a name may be pending. */
  readonly ownsMail: boolean;
}

const HANDLER: Place = {
  ...{ depth: 0, isInStep: false, isInFailingStep: false, isInBranch: false, isTimed: false },
  ...{ mayWait: true, mayEmit: true, mayThrow: false, mayEndAttempt: true, ownsMail: true },
};

type Choice<T> = readonly [weight: number | false, draw: () => T];

const withoutFinally = (body: Block): Block =>
  mapBlocks(body, (block) => block.map((op) => (op.do === 'try' ? { ...op, finally: [] } : op)));

/** The same seed and dialect give the same program. By default, every 50th seed may have a long back-off. */
export function randomProgram(
  seed: number,
  { needsKeys, canCancel }: Dialect,
  longBackoffs = seed % 50 === 0 ? 1 : 0,
): Program {
  const random = new SeededRandom(seed);
  const hasKeys = needsKeys || seed % 3 === 0;
  let calls = 0;
  let mayHaveLosers = false;
  let pausesBesideLosers = false;

  const choose = <T>(...choices: Choice<T>[]): T => {
    const lots = choices.flatMap(([weight, draw]) => Array<() => T>(weight || 0).fill(draw));
    return lots[random.below(lots.length)]!();
  };
  const delays = (maxMs: number): number[] => [0, 0, 0].map(() => random.below(maxMs));
  const inner = (place: Place, changes: Partial<Place> = {}): Place => ({
    ...place,
    depth: place.depth + 1,
    ...changes,
  });

  const block = (place: Place, length: number): Block => Array.from({ length }, () => instruction(place));

  function instruction(place: Place): Instruction {
    const { depth, isInStep, isInBranch, isTimed, mayEmit, mayEndAttempt } = place;
    const nests = depth < MAX_DEPTH && calls < CALLS;
    const nested = (): Block => block(inner(place), 1 + random.below(2));
    return choose<Instruction>(
      [6, () => call(place)],
      [mayEmit && !(hasKeys && isInBranch) && (isInStep ? 12 : 4), () => emit(place)],
      [hasKeys && !isTimed && 2, pause],
      [hasKeys && !isTimed && isInBranch && 3, coldCache],
      [mayEndAttempt && (isInBranch ? 4 : 1), () => ({ do: 'outage' })],
      [nests && 6, () => join(place)],
      [nests && 2, () => attempt(place)],
      [nests && !isTimed && 2, () => early(place)],
      [nests && hasKeys && !isTimed && 1, () => pool(place)],
      [nests && hasKeys && !isTimed && 1, () => remaining(place)],
      [nests && depth < 2 && 1, () => ({ do: 'loop', times: 2, body: nested() })],
      [nests && 1, () => ({ do: 'switch', branches: [nested(), nested()] })],
    );
  }

  function pause(): Instruction {
    pausesBesideLosers ||= mayHaveLosers;
    return { do: 'pause', delaysMs: delays(25) };
  }

  /** Is slow in one of the first three runs. */
  function coldCache(): Instruction {
    pausesBesideLosers ||= mayHaveLosers;
    return {
      do: 'pause',
      delaysMs: Array<number>(12)
        .fill(0)
        .with(1 + random.below(3), COLD_CACHE_MS),
    };
  }

  /** Beside the loser of a race, the handler is a branch too. A chunk that follows a branch's own I/O may be repeated. */
  function emit({ isInStep, mayWait }: Place): Instruction {
    return pausesBesideLosers && !isInStep
      ? { do: 'pause', delaysMs: [0] }
      : { do: 'emit', varies: !mayWait };
  }

  function call(place: Place): Instruction {
    const { mayWait, ownsMail } = place;
    const fails = random.chance(0.3) && !place.isInFailingStep;
    const timeoutMs = fails ? 1 + random.below(40) : 0;
    calls++;
    return choose<Instruction>(
      [14, () => step(place)],
      [mayWait && 3, () => ({ do: 'ask', timeoutMs })],
      [mayWait && 3, () => ({ do: 'receive', name: ownsMail ? 'mail' : '', timeoutMs })],
      [mayWait && 2, () => ({ do: 'sleep', ms: 1 + random.below(40) })],
      [ownsMail && 1, () => ({ do: 'take', name: 'news' })],
      [3, () => ({ do: 'request', fails })],
      [1, () => ({ do: random.chance(0.5) ? 'publish' : 'cleanup', fails: false })],
    );
  }

  function step(place: Place): Step {
    const maxAttempts = random.chance(place.mayThrow ? 0.8 : 0.4) ? 1 + random.below(3) : 0;
    const mayFail = maxAttempts > 0 || !place.isInFailingStep;
    const failures = mayFail && random.chance(maxAttempts > 0 ? 0.6 : 0.15) ? 1 + random.below(2) : 0;
    const timeoutMs = mayFail && random.chance(0.08) ? 15 : 0;
    const isSlow = place.mayWait && failures === 1 && maxAttempts > 1 && longBackoffs-- > 0;
    const mayWait = place.mayWait && random.chance(0.4);
    const mayThrow = maxAttempts > 0 && random.chance(0.3);
    const isBusy = timeoutMs === 0 && random.chance(place.isInBranch || place.mayThrow ? 0.15 : 0.03);
    // A question commits the output before it, even if the try fails later.
    const mayEmit = place.mayEmit && !(mayWait && maxAttempts > 0);
    const scope = { isInStep: true, isInBranch: false, isTimed: false, mayEndAttempt: false };
    const length = timeoutMs > 0 || place.depth >= MAX_DEPTH ? 0 : random.below(calls < CALLS ? 3 : 2);
    return {
      do: 'step',
      name: random.chance(0.7) ? 'charge' : 'lookup',
      delaysMs: delays(30),
      ...{ failures, maxAttempts, timeoutMs, backoffMs: isSlow ? LONG_BACKOFF_MS : 2 },
      isBusy,
      ignoresTry: failures === 1 && maxAttempts > 1 && timeoutMs === 0 && !isBusy && seed % 2 === 0,
      // Only a final error is safe to compensate.
      rethrows: place.mayThrow && maxAttempts > 0,
      body: block(
        inner(place, { ...scope, mayWait, mayEmit, mayThrow, isInFailingStep: failures > 0 || isBusy }),
        length,
      ),
    };
  }

  function join(place: Place): Join {
    const kind = (['allSettled', 'all', 'all', 'race', 'race'] as const)[random.below(5)]!;
    const cancels = random.chance(0.5) && canCancel;
    const hasLosers = kind === 'race' || (kind === 'all' && place.mayThrow);
    const branches = Array.from({ length: random.chance(0.75) ? 2 : 3 }, (_, index): Block => {
      if (kind === 'race' && index > 0 && place.mayWait && random.chance(0.2))
        return [{ do: 'sleep', ms: HOUR_MS }];
      const branch = inner(place, {
        isInBranch: true,
        isTimed: place.isTimed || hasLosers,
        mayEndAttempt: place.mayEndAttempt && kind === 'all' && !hasKeys,
        ownsMail: place.ownsMail && index === 0 && !hasLosers,
      });
      // A cancelled `receive` must leave its input to the next one.
      if (kind === 'race' && index === 0 && cancels && place.ownsMail && place.mayWait && random.chance(0.4))
        return [{ do: 'receive', name: 'mail', timeoutMs: 0 }];
      return [...block(branch, random.below(2)), call(branch)];
    });
    mayHaveLosers ||= hasLosers && !place.isInStep;
    // A call in the `finally` of a branch that an error cancels may be a compensation, which makes that error final.
    const isCancelledByError = cancels && instructionsOf(branches.flat()).some((op) => op.do === 'outage');
    return { do: kind, cancels, branches: isCancelledByError ? branches.map(withoutFinally) : branches };
  }

  function early(place: Place): Instruction {
    const beside = inner(place, { isInBranch: true, mayEndAttempt: place.mayEndAttempt && !hasKeys });
    const started = call({ ...beside, ownsMail: false });
    const meanwhile = { ...beside, mayThrow: false };
    return { do: 'early', branches: [[started], [...block(meanwhile, random.below(2)), call(meanwhile)]] };
  }

  /** The calls for one item. They have a name of their own, and the item as their key. */
  function item({ mayWait }: Place): Block {
    const send = plainStep(`send${++calls}`, { delaysMs: delays(30) });
    return choose<Block>(
      [2, () => [send]],
      [mayWait && 2, () => [send, { do: 'sleep', ms: 1 + random.below(40) }]],
      [1, () => [{ do: 'request', fails: false, hasKey: true }]],
    );
  }

  /** The items do their own I/O first, so each run admits them in another order. */
  function pool(place: Place): Join {
    const body = item(place);
    const permits = 1 + random.below(2);
    const branches = Array.from({ length: permits + 1 }, (): Block => [pause(), { do: 'locked', body }]);
    calls++;
    return { do: 'allSettled', cancels: false, permits, branches };
  }

  function remaining(place: Place): Instruction {
    calls++;
    return { do: 'remaining', times: 3, body: item(place) };
  }

  function attempt(place: Place): Instruction {
    const after = inner(place, { mayEndAttempt: false });
    const guarded = { ...after, mayThrow: true };
    return {
      do: 'try',
      body: [...block(guarded, random.below(2)), step(guarded)],
      catch: block(after, 1),
      finally: block({ ...after, mayThrow: false }, random.below(2)),
    };
  }

  const body: Instruction[] = [];
  while (calls < CALLS - 3) body.push(instruction(HANDLER));
  // The last step makes all facts the arguments of an effect.
  return { hasKeys, body: [...body, emit(HANDLER), step({ ...HANDLER, depth: MAX_DEPTH })] };
}
