/** The postponed tasks whose delay has passed, in that order. Their fairness keys take turns. */
export class DueTasks {
  private readonly keys = new Map<number, string>();
  /** In the order of their turns. No set is empty. */
  private readonly byKey = new Map<string, Set<number>>();

  get size(): number {
    return this.keys.size;
  }

  has(slot: number): boolean {
    return this.keys.has(slot);
  }

  add(slot: number, key: string): void {
    this.keys.set(slot, key);
    this.byKey.set(key, (this.byKey.get(key) ?? new Set<number>()).add(slot));
  }

  delete(slot: number): void {
    const key = this.keys.get(slot);
    if (key === undefined) return;
    const slots = this.byKey.get(key)!;
    this.keys.delete(slot);
    slots.delete(slot);
    if (slots.size === 0) this.byKey.delete(key);
  }

  /** Removes the task whose turn it is. There must be one. */
  take(): number {
    const [key, slots] = this.byKey.entries().next().value!;
    const slot = slots.values().next().value!;
    this.delete(slot);
    if (this.byKey.delete(key)) this.byKey.set(key, slots);
    return slot;
  }
}
