/** Limits how many bytes are being processed at the same time. */
export class ByteSemaphore {
  private free: number;
  private waiting: { readonly bytes: number; readonly enter: () => void }[] = [];

  constructor(bytes: number) {
    this.free = bytes;
  }

  /**
   * Resolves once `bytes` are available, with a function that releases them. A small request may overtake a larger one
   * that does not fit yet.
   */
  async take(bytes: number): Promise<() => void> {
    if (bytes > this.free) await new Promise<void>((enter) => this.waiting.push({ bytes, enter }));
    else this.free -= bytes;
    let taken = true;
    return () => {
      if (taken) this.give(bytes);
      taken = false;
    };
  }

  private give(bytes: number): void {
    this.free += bytes;
    this.waiting = this.waiting.filter((next) => {
      if (next.bytes > this.free) return true;
      this.free -= next.bytes;
      next.enter();
      return false;
    });
  }
}
