import type { Sync } from '../../../../src/log/file/segment-writer.ts';
import type { SeededRandom } from '../../random.ts';

/** The parameters of a single-broker simulation, drawn from its seed. */
export interface Plan {
  readonly shards: number;
  readonly log: 'file' | 'memory';
  readonly sync: Sync;
  readonly segmentBytes: number;
  /** The longest time of a disk operation, in milliseconds; 0: none takes any time. */
  readonly diskMs: number;
  readonly latencyMs: number;
  readonly clients: number;
  /** Number of clock steps during which faults are injected. */
  readonly steps: number;
  /** The probabilities of faults, per clock step. */
  readonly crash: number;
  readonly stop: number;
  readonly cut: number;
  readonly die: number;
  readonly diskFailure: number;
  readonly admin: number;
  readonly clock: number;
  /** The probability that an append is delayed on its way to the log. */
  readonly delayedAppend: number;
  readonly tickMs: number;
  readonly maintenanceMs: number;
  readonly graceMs: number;
  /** Whether tasks, results and dead letters are kept for only fractions of a second. */
  readonly shortRetention: boolean;
  readonly mailboxDepth: number;
  readonly checkpointBytes: number;
  readonly garbageBytes: number;
  /** Compare the state after this many records. */
  readonly compareEvery: number;
}

/** Draws a plan: most worlds have some faults of each kind, some have none, or many. */
export function draw(random: SeededRandom): Plan {
  const often = (chance: number): number => chance * [0, 0.5, 1, 1, 2, 4][random.below(6)]!;
  const log = random.chance(0.75) ? 'file' : 'memory';
  return {
    shards: 1 + random.below(4),
    log,
    sync: random.chance(0.7) ? 'always' : random.chance(0.5) ? 'interval' : 'none',
    segmentBytes: 2048 << random.below(4),
    diskMs: [0, 1, 3, 10][random.below(4)]!,
    latencyMs: [0, 2, 5, 20][random.below(4)]!,
    clients: 2 + random.below(4),
    steps: 500 + random.below(1500),
    crash: often(0.002),
    stop: often(0.0006),
    cut: often(0.004),
    die: often(0.0005),
    diskFailure: often(0.002),
    admin: often(0.005),
    delayedAppend: often(0.02),
    tickMs: random.below(4),
    maintenanceMs: 10 + random.below(40),
    graceMs: 100 + random.below(200),
    shortRetention: random.chance(0.15),
    mailboxDepth: random.chance(0.3) ? 5 + random.below(10) : 10_000,
    checkpointBytes: 512 << random.below(5),
    garbageBytes: 256 << random.below(5),
    compareEvery: random.chance(0.05) ? 1 : 20 + random.below(40),
    clock: random.chance(0.3) ? often(0.002) : 0,
  };
}
