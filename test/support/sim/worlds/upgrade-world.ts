import { LEVEL_HOLD_MS } from '../../../../src/cluster/level-holds.ts';
import { FEATURE_LEVEL as NEW, MIN_FEATURE_LEVEL as OLD } from '../../../../src/wire/feature-level.ts';
import { InvariantViolation } from '../checkers/ledger.ts';
import type { SimMember } from '../fakes/sim-cluster.ts';
import { SimCluster } from '../fakes/sim-cluster.ts';

const FAULTS = ['pauses', 'is cut off', 'crashes'] as const;
const MEANWHILE = [
  'the coordinator crashes',
  'all others restart',
  'its document is removed',
  'all others lose NATS for long',
] as const;
const ENDS = ['stops', 'is killed and replaced', 'is killed'] as const;
const PROMPT_MS = 3000;
/** How much later a broker counts as dead if it has recently paused. */
const ALLOWANCE_MS = 3500;

/**
 * Runs a seed in which the last broker that limits the feature level fails and returns. The level must not rise until
 * that broker has ended.
 *
 * @throws InvariantViolation
 */
export function runUpgrade(seed: number, trace: (line: string) => void = () => {}): void {
  const world = new SimCluster({ seed });
  const { clock, random, store } = world;
  const start = (address: string, levels = { level: NEW }): SimMember => {
    const member = world.start(`${address}-${world.members.size}`, { address, ...levels });
    world.until(() => member.joined);
    return member;
  };
  const expectLevel = (level: number, afterMs: number): void => {
    clock.advance(afterMs);
    if (store.entries.get('level')?.value !== `${level}`)
      throw new InvariantViolation(`the feature level rises too ${level === OLD ? 'early' : 'late'}`);
  };
  const limit = random.chance(0.7) ? { level: OLD } : { level: NEW, heldLevel: OLD };
  let old = start('old', limit);
  const others = [start('a'), start('b')];
  expectLevel(OLD, 1000 + random.below(500));

  const fault = FAULTS[seed % FAULTS.length]!;
  const meanwhile = MEANWHILE[seed % MEANWHILE.length]!;
  const end = ENDS[Math.floor(seed / MEANWHILE.length) % ENDS.length]!;
  trace(`*** the old broker ${fault}, ${meanwhile}, and it finally ${end}`);
  if (fault === 'pauses') old.life.pause();
  else if (fault === 'is cut off') old.connect(false);
  else old.kill();
  expectLevel(OLD, random.below(10_000));
  if (meanwhile === 'all others restart') {
    for (const member of others) member.kill();
    start('a');
  } else if (meanwhile === 'all others lose NATS for long') {
    for (const member of others) member.connect(false);
    clock.advance(LEVEL_HOLD_MS);
    for (const member of others) member.connect(true);
  } else if (meanwhile === 'the coordinator crashes') others[0]!.kill();
  else store.write(`member.${old.id}`, undefined);
  expectLevel(OLD, 2000 + random.below(30_000));

  if (fault === 'pauses') old.life.resume();
  else if (fault === 'is cut off') old.connect(true);
  else old = start('old', limit);
  expectLevel(OLD, 10_000);
  if (!world.owners.includes(old.id)) throw new InvariantViolation('the old broker has not rejoined');

  if (end === 'stops') old.stop();
  else old.kill();
  if (end === 'is killed and replaced') start('old');
  if (end === 'is killed') expectLevel(OLD, LEVEL_HOLD_MS);
  expectLevel(NEW, PROMPT_MS + (fault === 'pauses' && end !== 'stops' ? ALLOWANCE_MS : 0));
  if (store.entries.has(`member.${old.id}`)) throw new InvariantViolation("the old broker's document stays");
}
