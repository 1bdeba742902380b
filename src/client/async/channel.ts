/** An async iterator over values that arrive one at a time. Asking for the next value acknowledges the one before. */
export class Channel<T> implements AsyncIterableIterator<T> {
  private readonly poll: () => T | undefined;
  private readonly finished: (value: T) => void;
  private readonly closed: () => void;
  private current: T | undefined;
  private waiting: PromiseWithResolvers<IteratorResult<T>> | undefined;
  private end: { readonly error: Error | undefined } | undefined;

  /**
   * @param poll returns the next value, if there is one; called again after {@link wake}
   * @param finished called when the reader is done with a value
   * @param closed called when the iteration ends
   */
  constructor(poll: () => T | undefined, finished: (value: T) => void, closed: () => void) {
    this.poll = poll;
    this.finished = finished;
    this.closed = closed;
  }

  next(): Promise<IteratorResult<T>> {
    this.finish();
    if (this.waiting !== undefined) {
      return Promise.reject(new TypeError('next() was called before the previous call had resolved'));
    }
    const value = this.end === undefined ? this.poll() : undefined;
    if (value !== undefined) return Promise.resolve(this.emit(value));
    if (this.end === undefined) {
      this.waiting = Promise.withResolvers();
      return this.waiting.promise;
    }
    const { error } = this.end;
    this.end = { error: undefined };
    return error === undefined ? Promise.resolve({ done: true, value: undefined }) : Promise.reject(error);
  }

  return(): Promise<IteratorResult<T>> {
    this.finish();
    this.stop(undefined);
    return Promise.resolve({ done: true, value: undefined });
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  /** Hands a value to the reader if one is available. False if no reader waits, or there is no value. */
  wake(): boolean {
    const { waiting } = this;
    if (waiting === undefined) return false;
    const value = this.poll();
    if (value === undefined) return false;
    this.waiting = undefined;
    waiting.resolve(this.emit(value));
    return true;
  }

  /** Ends the iteration. The reader gets the error, if there is one. */
  stop(error: Error | undefined): void {
    if (this.end !== undefined) return;
    const { waiting } = this;
    this.waiting = undefined;
    this.end = { error: waiting === undefined ? error : undefined };
    this.closed();
    if (error === undefined) waiting?.resolve({ done: true, value: undefined });
    else waiting?.reject(error);
  }

  private emit(value: T): IteratorResult<T> {
    this.current = value;
    return { done: false, value };
  }

  private finish(): void {
    const { current } = this;
    this.current = undefined;
    if (current !== undefined) this.finished(current);
  }
}
