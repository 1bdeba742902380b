/** Limits how many bytes are being processed at the same time. */
export class ByteSemaphore {
  private free: number;
  private waiting: { readonly bytes: number; readonly resolve: () => void }[] = [];

  constructor(bytes: number) {
    this.free = bytes;
  }

  /**
   * Resolves once `bytes` are available, with a function that releases them. A small request may overtake a larger one
   * that does not fit yet.
   */
  async acquire(bytes: number): Promise<() => void> {
    if (bytes > this.free) await new Promise<void>((resolve) => this.waiting.push({ bytes, resolve }));
    else this.free -= bytes;
    let held = true;
    return () => {
      if (held) this.release(bytes);
      held = false;
    };
  }

  private release(bytes: number): void {
    this.free += bytes;
    this.waiting = this.waiting.filter((next) => {
      if (next.bytes > this.free) return true;
      this.free -= next.bytes;
      next.resolve();
      return false;
    });
  }
}
