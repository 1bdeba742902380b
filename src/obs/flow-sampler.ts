/** The number of tasks that are all sampled after each restart. */
const EXACT_TASKS = 1000;
/** After those, the mean distance between samples doubles every so many samples. */
const SAMPLES_PER_STRIDE = 100;

/** A sampled task, with qualified names. */
export interface SampledTask {
  readonly requester: string;
  readonly mailbox: string;
  /** The number of tasks that it stands for. */
  readonly weight: number;
}

/**
 * Samples the requesters and mailboxes of arriving tasks. Reading a requester means decoding the task, so the number of
 * samples grows only with the logarithm of the number of tasks. A task that is not sampled costs one decrement.
 */
export class FlowSampler {
  #samples: SampledTask[] = [];
  #sampled = 0;
  #gap = 1;
  #remaining = 1;
  /** A private generator, because drawing from `Random` would change the course of a simulation. */
  #seed = 1;

  /** Counts a task. If it returns true, the caller must pass the task to {@link add}. */
  wantsNext(): boolean {
    return --this.#remaining === 0;
  }

  /** Records the task that {@link wantsNext} has asked for. */
  add(requester: string, mailbox: string): void {
    this.#samples.push({ requester, mailbox, weight: this.#gap });
    const surplus = ++this.#sampled - EXACT_TASKS;
    const stride = surplus < 0 ? 1 : 2 ** (1 + Math.floor(surplus / SAMPLES_PER_STRIDE));
    // A fixed distance would always hit the same mailbox of a publisher that takes turns.
    this.#seed = (Math.imul(this.#seed, 1_664_525) + 1_013_904_223) >>> 0;
    this.#remaining = this.#gap = 1 + Math.floor((this.#seed / 2 ** 32) * (2 * stride - 1));
  }

  /** Returns the samples since the last call. */
  take(): readonly SampledTask[] {
    const samples = this.#samples;
    this.#samples = [];
    return samples;
  }

  /** Samples every task again. Call every few seconds. */
  restart(): void {
    this.#sampled = 0;
    this.#remaining = this.#gap = 1;
  }
}
