/** Numbers the stretches in which the code of a scope runs without waiting for I/O or a timer. */
export class Batches {
  number = 0;
  /** Whether the current batch has begun without an outcome, while calls were pending. */
  followsIo = false;
  private isOpen = false;

  /** Whether the code still runs in the batch with this number. */
  isCurrent(number: number): boolean {
    return this.isOpen && number === this.number;
  }

  /** Call at each call of the scope. */
  called(hasPending: boolean): void {
    if (!this.isOpen) this.begin(hasPending);
  }

  /** Call when the scope gets an outcome. */
  handed(): void {
    this.begin(false);
  }

  private begin(followsIo: boolean): void {
    this.number++;
    this.followsIo = followsIo;
    if (this.isOpen) return;
    this.isOpen = true;
    // A tick that a promise callback requests runs after all promise callbacks, and before the next timer or I/O.
    void Promise.resolve().then(() => process.nextTick(() => (this.isOpen = false)));
  }
}
