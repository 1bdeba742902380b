import { BoundedCache } from '../../std/collections/bounded-cache.ts';

/** A task that may kill its workers, by its order in its shard. */
export interface Suspect {
  readonly shard: number;
  readonly order: number;
}

/** A session that has been given a suspect. */
export interface Probe {
  /** When the session got it, in Unix milliseconds. */
  readonly since: number;
  /** Whether the session still has it. */
  readonly isOpen: () => boolean;
  /** The suspect, if its owner is on this broker. */
  readonly suspect?: Suspect;
}

/** How long a lost worker had lived with a task. */
interface Lifetime {
  readonly ms: number;
  /** How many losses have not counted since. */
  readonly uncountedLosses: number;
}

/** Number of sessions that are remembered. If there are more, some get the next suspect too early. */
const SESSIONS = 10_000;
/** Number of tasks that are remembered, at about 100 bytes each. */
const TASKS = 100_000;
/** Grace periods between two suspects: enough to tell their ages apart, though a loss may be noticed late. */
const PERIODS = 3;
/** How many losses may not count. Some poison kills at any time, and must end as well. */
const EXCUSES = 10;

/**
 * Finds the tasks that kill their workers: each takes about as long for that every time. A network fails at any time,
 * and tasks that were only there have begun earlier or later, because a session gets one suspect after the other.
 *
 * Shared by all owners of a broker and by its relay, because a worker may take tasks from many mailboxes. What was
 * learnt is lost with the process; the log has only the suspects.
 */
export class PoisonDetector {
  private readonly graceMs: number;
  private readonly trials = new BoundedCache<Probe>(SESSIONS);
  private readonly lifetimes = new BoundedCache<Lifetime>(TASKS);

  /** `graceMs`: how long after the loss of its connection a session is given up. */
  constructor(graceMs: number) {
    this.graceMs = graceMs;
  }

  /** The session has been given a suspect. */
  begin(session: string, trial: Probe): void {
    this.trials.set(session, trial);
  }

  /** Whether the session may get a suspect: it no longer has the last one, or has had it for a while. */
  accepts(session: string, now: number): boolean {
    const trial = this.trials.get(session);
    if (trial === undefined || !trial.isOpen()) return true;
    // If the clock was set back, nobody knows how long it has been.
    return trial.since > now || now - trial.since >= PERIODS * this.graceMs;
  }

  /**
   * The session was given up. Returns the suspect that has killed its worker, if that is plain: the last one, with which
   * the worker has lived just as long as the one before.
   */
  end(session: string, now: number): Suspect | undefined {
    const trial = this.trials.get(session);
    this.trials.delete(session);
    if (trial?.suspect === undefined || !trial.isOpen()) return undefined;
    const ms = now - trial.since;
    const known = this.lifetimes.get(keyOf(trial.suspect));
    // If it is forgotten: most poison kills soon.
    const isPlain = known ? Math.abs(ms - known.ms) <= this.graceMs : ms <= (PERIODS + 1) * this.graceMs;
    return isPlain ? trial.suspect : undefined;
  }

  /**
   * A worker was given up that had this task for `ms`, and nobody knows why. Returns whether an earlier one had lived
   * about as long with it; `undefined` if none is remembered.
   */
  compare(task: Suspect, ms: number, isSuspect: boolean): boolean | undefined {
    const key = keyOf(task);
    const known = this.lifetimes.get(key);
    if (known && Math.abs(ms - known.ms) <= Math.max(this.graceMs, known.ms / 2)) return true;
    const isExcused = known !== undefined && known.uncountedLosses < EXCUSES;
    // Workers get suspects in the same order, so the next one may live as long with this one whatever kills it. What
    // counts is the time that made it a suspect.
    const isKept = isExcused && isSuspect;
    this.lifetimes.set(key, {
      ms: isKept ? known.ms : ms,
      uncountedLosses: isExcused ? known.uncountedLosses + 1 : 0,
    });
    return known && !isExcused;
  }
}

function keyOf({ shard, order }: Suspect): string {
  return `${shard} ${order}`;
}
