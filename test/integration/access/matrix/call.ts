import type { Shape } from './shapes.ts';

/** How a call was answered. `failed` is an error that does not depend on the caller. */
export type Status = 'ok' | 'failed' | 401 | 403 | 404 | 429;

/** A response, an event, an error or the headers. Without a shape, its fields are not ours to list. */
export interface Document {
  readonly value: unknown;
  readonly shape?: Shape | undefined;
}

/** A call that has not finished by then has hung, even on a busy machine. */
export const PATIENCE_MS = 20_000;

/** All that one caller has received for one request, in any protocol. */
export class Call {
  /** The request, as text. */
  readonly sent: string;
  readonly documents: Document[] = [];
  status: Status = 'ok';
  /** The text of the error. */
  message = '';
  isOpen = false;
  hasEnded = false;
  /** Tells when a call that does not end by itself has delivered everything. */
  isComplete = (): boolean => this.hasEnded;
  close = (): unknown => undefined;
  /** Sends another message on a gRPC call. */
  send = (_message: Uint8Array): void => {};
  readonly #waiters = new Set<() => void>();

  constructor(sent: string) {
    this.sent = sent;
  }

  /** All documents as JSON. */
  get text(): string {
    return JSON.stringify(this.documents.map(({ value }) => value));
  }

  get isRefused(): boolean {
    return typeof this.status === 'number';
  }

  open(): void {
    this.isOpen = true;
    this.#notify();
  }

  add(value: unknown, shape?: Shape): void {
    this.documents.push({ value, shape });
    this.#notify();
  }

  /** Records the first error. */
  fail(status: Status, message: string): void {
    if (this.status === 'ok') [this.status, this.message] = [status, message];
    this.add({ error: message });
  }

  end(): void {
    this.hasEnded = true;
    this.open();
  }

  /** Makes the call complete once its text matches. */
  endsAt(pattern: RegExp): this {
    this.isComplete = () => pattern.test(this.text);
    return this;
  }

  /** Waits until the condition holds, or the call has failed. */
  when(holds: () => boolean = () => this.isComplete()): Promise<this> {
    return new Promise((resolve, reject) => {
      const timer = setTimeout(
        () => reject(new Error(`the call hangs after ${this.text.slice(-300)}`)),
        PATIENCE_MS,
      );
      const check = (): void => {
        if (this.status === 'ok' && !holds()) return;
        clearTimeout(timer);
        this.#waiters.delete(check);
        resolve(this);
      };
      this.#waiters.add(check);
      check();
    });
  }

  #notify(): void {
    for (const check of this.#waiters) check();
  }
}
