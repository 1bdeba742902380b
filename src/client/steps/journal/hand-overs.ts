/** Folds the order in which one scope has got its outcomes. Pure. */

/** See `agenthub.v1.HandOver`. */
export interface HandOver {
  readonly id: string;
  readonly position: number;
  readonly calls: number;
  readonly cancelledAfterMs?: number | undefined;
  readonly timedOut?: boolean;
}

/** A recorded hand-over. */
export interface Entry extends HandOver {
  /** The number of its event. */
  readonly number: number;
  /**
   * Whether a right handler may never reach it, for example because it has followed an error that was discarded. Its
   * position is not valid then.
   */
  isOptional: boolean;
}

/** The entries of one scope. */
export class HandOvers {
  private readonly byId = new Map<string, Entry>();
  /** The entries that no discarded error precedes, oldest first. */
  private readonly unaffected: Entry[] = [];

  /** Oldest first. */
  get entries(): Entry[] {
    return [...this.byId.values()];
  }

  numberOf(id: string): number | undefined {
    return this.byId.get(id)?.number;
  }

  /** Replaces an earlier entry with the same id. */
  add({ id, position, calls, cancelledAfterMs, timedOut = false }: HandOver, number: number): void {
    const entry = { id, position, calls, cancelledAfterMs, timedOut, number, isOptional: false };
    this.byId.delete(id);
    this.byId.set(id, entry);
    this.unaffected.push(entry);
  }

  /**
   * Drops the entry of a discarded failure, and the cancellations that the failure may have caused.
   *
   * @param failedAt the event number of the failure, if the scope has got the failure without an entry
   */
  discard(id: string, failedAt = Infinity): void {
    const since = this.numberOf(id) ?? failedAt;
    this.byId.delete(id);
    while ((this.unaffected.at(-1)?.number ?? 0) > since) {
      const entry = this.unaffected.pop()!;
      entry.isOptional = true;
      if (entry.cancelledAfterMs !== undefined && this.byId.get(entry.id) === entry)
        this.byId.delete(entry.id);
    }
  }

  /** Call if the next execution of the scope may take another path. */
  makeOptional(): void {
    for (const entry of this.byId.values()) entry.isOptional = true;
  }
}
