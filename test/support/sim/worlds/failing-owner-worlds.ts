import { NO_LISTENER } from '../../../../src/broker/owner/log/state-listener.ts';
import { Owner } from '../../../../src/broker/owner/owner.ts';
import { HubError } from '../../../../src/std/errors.ts';
import { SeededRandom } from '../../random.ts';
import { injectedErrors } from '../../strict-logger.ts';
import { replace, together } from '../bugs/planted.ts';
import { ClusterWorld } from './cluster-world.ts';
import { runClusterMixed, runMixed } from './mixed-worlds.ts';
import { World } from './world.ts';

const LISTENER_METHODS = [...Object.keys(NO_LISTENER), 'restore', 'released', 'timersFired'];
/** These throw only during a replay, which has no listener. */
const STATE_METHODS = ['enqueue', 'finish'];

/** The methods that throw, each at most once per seed. */
export const THROWING_METHODS = [...LISTENER_METHODS, ...STATE_METHODS];

/** All but the first look like the errors of an unreadable record, of a later version, or of a fenced owner. */
const ERRORS = [
  (message: string) => new TypeError(message),
  (message: string) => new RangeError(message),
  ...(['corrupt', 'invalid', 'precondition', 'aborted'] as const).map(
    (code) => (message: string) => new HubError(code, message),
  ),
];

/** More failures would make the back-off last longer than the world. */
const MAX_FAILURES_PER_SHARD = 4;

/**
 * Runs a seed whose tasks mix all features, and whose owners throw: a cluster if the seed is even. Returns the methods
 * that have thrown. @throws InvariantViolation
 */
export function runFailingOwners(seed: number, trace?: (line: string) => void, methods?: string[]): string[] {
  const random = new SeededRandom(seed ^ 0x0bad);
  const armed = new Set(methods ?? THROWING_METHODS.filter(() => random.chance(0.3)));
  const thrown: string[] = [];
  const failures: number[] = [];
  let world: World | ClusterWorld | undefined;

  const arm = (owner: Owner, target: object, name: string, mayThrow: () => boolean): void => {
    const { shard } = owner;
    const original = Reflect.get(target, name) as (...args: unknown[]) => unknown;
    Reflect.set(target, name, (...args: unknown[]) => {
      const isDue = armed.has(name) && (failures[shard] ??= 0) < MAX_FAILURES_PER_SHARD && mayThrow();
      if (!world || world.faultsStopped || !isDue || random.chance(0.7)) return original.apply(target, args);
      armed.delete(name);
      if (random.chance(0.5)) original.apply(target, args);
      thrown.push(name);
      failures[shard]++;
      world.ownerFails(shard);
      const error = ERRORS[random.below(ERRORS.length)](`${name} throws in shard ${shard}`);
      injectedErrors.add(error);
      throw error;
    });
  };
  const remove = together(
    replace<World | ClusterWorld>(seed % 2 === 0 ? ClusterWorld : World, 'run', (self, original) => {
      world ??= self;
      original();
    }),
    replace<Owner>(Owner, 'follow', (owner, original, args) => {
      for (const name of LISTENER_METHODS) arm(owner, Reflect.get(owner, 'listener'), name, () => true);
      for (const name of STATE_METHODS) arm(owner, owner.state, name, () => !owner.serving);
      original(...args);
    }),
  );
  try {
    (seed % 2 === 0 ? runClusterMixed : runMixed)(seed, trace, seed % 4 < 2 ? undefined : 2);
  } finally {
    remove();
  }
  return thrown;
}
