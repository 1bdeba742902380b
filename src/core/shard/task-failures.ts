/**
 * The failed attempts of a shard's unfinished tasks, by slot, each as an encoded list. They are kept apart from the
 * streams, so that they never take the quota of events.
 */
export class TaskFailures {
  /** The size of all lists, in bytes. */
  bytes = 0;
  private readonly bySlot = new Map<number, Uint8Array>();

  /** The number of tasks that have failures. */
  get size(): number {
    return this.bySlot.size;
  }

  get(slot: number): Uint8Array | undefined {
    return this.bySlot.size === 0 ? undefined : this.bySlot.get(slot);
  }

  set(slot: number, list: Uint8Array): void {
    this.bytes += list.length - (this.get(slot)?.length ?? 0);
    this.bySlot.set(slot, list);
  }

  delete(slot: number): void {
    const list = this.get(slot);
    if (!list) return;
    this.bytes -= list.length;
    this.bySlot.delete(slot);
  }
}
