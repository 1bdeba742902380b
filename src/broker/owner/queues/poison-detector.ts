import type { Role } from '../../../core/shard/worker-loss.ts';
import { BoundedCache } from '../../../std/collections/bounded-cache.ts';

/** A task that may be crashing its workers, identified by its shard and order. */
export interface Suspect {
  readonly shard: number;
  readonly order: number;
}

/** The delivery of a suspect to a session. */
export interface Probe {
  /** When the session received the suspect, in Unix milliseconds. */
  readonly since: number;
  /** Whether the session still holds the suspect. */
  readonly isOpen: () => boolean;
  /** The suspect, if its owner is on this broker. */
  readonly suspect?: Suspect;
}

/** How long a lost worker had held a task. */
interface Lifetime {
  readonly ms: number;
  /** How many losses since then have not counted as attempts. */
  readonly uncountedLosses: number;
}

/** The maximum number of tracked sessions. Beyond it, some sessions get the next suspect too early. */
const MAX_SESSIONS = 10_000;
/** The maximum number of tracked tasks, at about 100 bytes each. */
const MAX_TASKS = 100_000;
/** Grace periods between two suspects: enough to tell their ages apart, even if a loss is noticed late. */
const PROBE_PERIODS = 3;
/** A poison task that crashes its worker at a random time must be dead-lettered eventually, too. */
const MAX_UNCOUNTED_LOSSES = 10;
/** A handler may crash its worker while it waits for sub-tasks. So only so many early losses in a row are excused. */
const MAX_EARLY_LOSSES = 20;
const EARLY_LOSS_MS = 60_000;

/**
 * Detects poison tasks, which crash their workers. Such a task usually takes about the same time to do so on every
 * attempt. Network failures happen at random times, and innocent tasks on the same worker started earlier or later,
 * because a session gets its suspects one after the other.
 *
 * Shared by all owners of a broker and by its relay client, because a worker may serve many mailboxes. The timings are
 * kept only in memory; the log records only which tasks are suspects.
 */
export class PoisonDetector {
  private readonly graceMs: number;
  private readonly probes = new BoundedCache<Probe>(MAX_SESSIONS);
  private readonly lifetimes = new BoundedCache<Lifetime>(MAX_TASKS);
  private readonly waitingLosses = new BoundedCache<{ early: number; isExcused: boolean }>(MAX_TASKS);

  /** `graceMs` is how long after the loss of its connection a session expires. */
  constructor(graceMs: number) {
    this.graceMs = graceMs;
  }

  /** Records that the session has received a suspect. */
  begin(session: string, probe: Probe): void {
    this.probes.set(session, probe);
  }

  /** Whether the session may receive a suspect: it no longer holds the previous one, or has held it long enough. */
  accepts(session: string, now: number): boolean {
    const probe = this.probes.get(session);
    if (probe === undefined || !probe.isOpen()) return true;
    // If the clock was set back, the elapsed time is unknown.
    return probe.since > now || now - probe.since >= PROBE_PERIODS * this.graceMs;
  }

  /**
   * Call when the session has expired. Returns the culprit if it is evident: the session's last suspect, if this worker
   * survived with it as long as the previous worker did.
   */
  end(session: string, now: number): Suspect | undefined {
    const probe = this.probes.get(session);
    this.probes.delete(session);
    if (probe?.suspect === undefined || !probe.isOpen()) return undefined;
    const ms = now - probe.since;
    const previous = this.lifetimes.get(keyOf(probe.suspect));
    // Without a recorded lifetime, assume that a poison task crashes its worker early.
    const isConclusive = previous
      ? Math.abs(ms - previous.ms) <= this.graceMs
      : ms <= (PROBE_PERIODS + 1) * this.graceMs;
    return isConclusive ? probe.suspect : undefined;
  }

  /**
   * Records that a worker was lost for an unknown reason after holding the task for `ms`. Returns the task's role, by
   * the time that an earlier worker survived with it.
   */
  recordLoss(task: Suspect, ms: number, isSuspect: boolean): Role {
    const key = keyOf(task);
    const previous = this.lifetimes.get(key);
    if (previous && Math.abs(ms - previous.ms) <= Math.max(this.graceMs, previous.ms / 2)) return 'culprit';
    const isUncounted = previous !== undefined && previous.uncountedLosses < MAX_UNCOUNTED_LOSSES;
    // Workers receive suspects in the same order, so the next worker may survive equally long with this task whatever
    // crashes it. Keep the lifetime that made the task a suspect.
    const isKept = isUncounted && isSuspect;
    this.lifetimes.set(key, {
      ms: isKept ? previous.ms : ms,
      uncountedLosses: isUncounted ? previous.uncountedLosses + 1 : 0,
    });
    if (!previous) return 'unknown';
    return isUncounted ? 'bystander' : 'culprit';
  }

  /** Call for each loss of a worker, which has held the task for `ms`. Returns whether to disregard the loss. */
  excuses(task: Suspect, ms: number, waitsForChildren: boolean): boolean {
    const previous = this.waitingLosses.get(keyOf(task));
    if (!previous && !waitsForChildren) return false;
    const early = ms < EARLY_LOSS_MS ? (previous?.early ?? 0) + 1 : 0;
    const isExcused = waitsForChildren && early <= MAX_EARLY_LOSSES;
    this.waitingLosses.set(keyOf(task), { early, isExcused });
    return isExcused;
  }

  /** The last value of {@link excuses} for the task. */
  wasLastLossExcused(task: Suspect): boolean {
    return this.waitingLosses.get(keyOf(task))?.isExcused === true;
  }

  /** Forgets how long earlier workers survived with the task. */
  forget(task: Suspect): void {
    this.lifetimes.delete(keyOf(task));
  }
}

function keyOf({ shard, order }: Suspect): string {
  return `${shard} ${order}`;
}
