import type { KubeObject } from '../api/object.ts';
import type { RequestTarget, Status } from './errors.ts';
import { KubeError, networkError, responseError } from './errors.ts';
import type { Watch, WatchHandler } from './kube.ts';

interface WatchEvent<T> {
  readonly type: string;
  readonly object: T;
}

/** Opens a watch, and passes its newline-delimited JSON events to the handler. */
export class WatchStream<T extends KubeObject> implements Watch {
  readonly #handler: WatchHandler<T>;
  readonly #target: RequestTarget;
  readonly #abort = new AbortController();
  /** The start of a line whose end has not arrived yet. */
  #partialLine = '';

  constructor(
    open: (signal: AbortSignal) => Promise<ReadableStream<Uint8Array>>,
    handler: WatchHandler<T>,
    target: RequestTarget,
  ) {
    this.#handler = handler;
    this.#target = target;
    open(this.#abort.signal)
      .then((body) => this.#read(body))
      .then(
        () => this.#end(),
        (error: unknown) => this.#end(networkError(error, target)),
      );
  }

  close(): void {
    this.#abort.abort();
  }

  async #read(body: ReadableStream<Uint8Array>): Promise<void> {
    const { signal } = this.#abort;
    const decoder = new TextDecoder();
    if (!signal.aborted) this.#handler.opened();
    const sink = new WritableStream<Uint8Array>({
      write: (chunk) => this.#receive(decoder.decode(chunk, { stream: true })),
    });
    await body.pipeTo(sink, { signal });
  }

  #receive(text: string): void {
    const lines = text.split('\n');
    lines[0] = this.#partialLine + lines[0]!;
    this.#partialLine = lines.pop()!;
    for (const line of lines) {
      if (this.#abort.signal.aborted || line.trim() === '') continue;
      try {
        this.#dispatch(JSON.parse(line) as WatchEvent<T>);
      } catch (cause) {
        const message = `can't process a watch event of ${this.#target.resource}: ${(cause as Error).message}`;
        this.#end(new KubeError('internal', message, { cause }));
      }
    }
  }

  #dispatch({ type, object }: WatchEvent<T>): void {
    switch (type) {
      case 'ADDED':
        return this.#handler.added(object);
      case 'MODIFIED':
        return this.#handler.modified(object);
      case 'DELETED':
        return this.#handler.deleted(object);
      case 'BOOKMARK':
        return this.#handler.bookmark(object.metadata.resourceVersion ?? '');
      case 'ERROR': {
        const status = object as unknown as Status;
        return this.#end(responseError(this.#target, status.code ?? 500, status));
      }
      default: // An event type of a newer Kubernetes. The types above report every change.
    }
  }

  #end(error?: KubeError): void {
    if (this.#abort.signal.aborted) return;
    this.close();
    this.#handler.ended(error);
  }
}
