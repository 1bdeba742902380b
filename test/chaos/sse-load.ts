import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from '@jest/globals';
import { EventSource } from 'eventsource';
import { until } from '../support/inbox.ts';
import type { SeededRandom } from '../support/random.ts';

const RETRY_MS = 200;

/** Options of {@link SseLoad}. */
export interface SseLoadOptions {
  /** The HTTP ports of the brokers, as `host:port`. Each request goes to a random one. */
  readonly addresses: readonly string[];
  readonly mailboxes: readonly string[];
  /** How many streams are read at a time. */
  readonly streams: number;
  readonly random: SeededRandom;
}

interface End {
  readonly state: string;
  readonly result?: { readonly text: string };
}

interface Reader {
  /** How many streams it has finished. */
  finished: number;
  /** The text of its current stream, and the address from which it reads that text. */
  text: string;
  address: string;
}

/** Publishes tasks over HTTP, reads each with an `EventSource`, and compares the joined text with the task's result. */
export class SseLoad {
  /** How often a reader has reconnected with a cursor. */
  resumed = 0;
  /** How often a reader has discarded the output of an earlier attempt. */
  restarted = 0;
  private readonly options: SseLoadOptions;
  private readonly aborted = new AbortController();
  private readonly readers: Reader[];
  private readonly running: Promise<unknown>;
  private stopped = false;

  constructor(options: SseLoadOptions) {
    this.options = options;
    this.readers = Array.from({ length: options.streams }, () => ({ finished: 0, text: '', address: '' }));
    this.running = Promise.all(this.readers.map((_, index) => this.run(index)));
    this.running.catch(() => this.abort());
  }

  /** Whether a reader at that address has only the first chunk of its stream, so that a fault now interrupts it. */
  hasBegunAt(address: string): boolean {
    return this.readers.some((reader) => reader.address === address && reader.text.endsWith(':0\n'));
  }

  /** Resolves when every reader has finished another stream. Rejects if a reader has failed. */
  async progress(): Promise<void> {
    const before = this.readers.map(({ finished }) => finished);
    const { signal } = this.aborted;
    await until(
      () => signal.aborted || this.readers.every(({ finished }, index) => finished > before[index]!),
    );
    if (signal.aborted) await this.running;
  }

  /** Resolves when every reader has finished its current stream. Rejects if a reader has failed. */
  async stop(): Promise<void> {
    this.stopped = true;
    await this.running;
  }

  /** Ends all requests. */
  abort(): void {
    this.aborted.abort();
  }

  private async run(index: number): Promise<void> {
    const { mailboxes, random } = this.options;
    const reader = this.readers[index]!;
    const tasks = `/v1/mailboxes/${mailboxes[index % mailboxes.length]}/tasks`;
    while (!this.stopped) {
      const id = `${index}-${reader.finished}`;
      await this.publish(tasks, id, 5 + random.below(10));
      const { state, result } = await this.read(`${tasks}/${id}/events`, reader);
      expect({ id, state, text: reader.text }).toEqual({ id, state: 'succeeded', text: result?.text });
      reader.text = '';
      reader.finished++;
    }
  }

  private async publish(path: string, id: string, chunks: number): Promise<void> {
    const { signal } = this.aborted;
    const request = { method: 'POST', headers: { 'idempotency-key': id }, body: `${chunks}`, signal };
    for (;;) {
      const response = await fetch(this.urlOf(path), request).catch(() => undefined);
      const body = await response?.text().catch(() => '');
      if (response?.status === 202) return;
      if (response && response.status !== 503) throw new Error(`publishing ${id} has failed: ${body}`);
      await sleep(RETRY_MS, undefined, { signal });
    }
  }

  /** Reads a stream to its end, and checks that the events are numbered consecutively. */
  private async read(path: string, reader: Reader): Promise<End> {
    const { promise, resolve, reject } = Promise.withResolvers<End>();
    let cursor = 0;
    const source = new EventSource(this.urlOf(path), {
      fetch: (_, init) => {
        if (cursor > 0) this.resumed++;
        const url = new URL(this.urlOf(path));
        reader.address = url.host;
        return fetch(url, init);
      },
    });
    const on = <T>(name: string, handle: (data: T) => void): void =>
      source.addEventListener(name, ({ lastEventId, data }) => {
        if (Number(lastEventId) === ++cursor) handle(JSON.parse(data as string) as T);
        else reject(new Error(`${path} has event ${lastEventId} after event ${cursor - 1}`));
      });
    on('attempt', () => {
      if (reader.text !== '') this.restarted++;
      reader.text = '';
    });
    on<{ text: string }>('output', ({ text }) => (reader.text += text));
    on('end', resolve);
    source.addEventListener('error', ({ message }) => {
      if (source.readyState === source.CLOSED || this.aborted.signal.aborted)
        reject(new Error(`the reader of ${path} has given up after event ${cursor}: ${message}`));
    });
    try {
      return await promise;
    } finally {
      source.close();
    }
  }

  private urlOf(path: string): string {
    const { addresses, random } = this.options;
    return `http://${addresses[random.below(addresses.length)]}${path}`;
  }
}
