import { HubError } from '../../std/errors.ts';
import { checkSignal, count, invalidField, optionNames } from '../base/checks.ts';
import { EventReader } from './event-reader.ts';
import type { TaskAddress } from '../tasks/task-address.ts';
import { taskRefOf } from '../tasks/task-address.ts';
import type { StreamEvent } from '../tasks/stream-event.ts';
import type { WaitWarnings } from '../queries/wait-warnings.ts';
import type { StreamDependencies } from '../session/stream-dependencies.ts';
import type { PublishOptions } from '../session/publisher.ts';

/** What a {@link TaskStream} needs from a connection. */
export interface TaskStreamDependencies extends StreamDependencies {
  readonly waitWarnings: WaitWarnings;
}

/** Options of `Hub.events`. */
export interface EventsOptions {
  /** The number of the last event that the reader already has. Default: 0, which reads from the start. */
  readonly after?: number | undefined;
  /** Adds events of the kind `progress` while the task runs. Each loop begins with the latest report. Default: false. */
  readonly progress?: boolean | undefined;
  /** Makes the loop throw HubError `cancelled`. The task continues. */
  readonly signal?: AbortSignal | undefined;
}

/** Options of `Hub.stream`. */
export interface StreamOptions extends PublishOptions, Pick<EventsOptions, 'progress' | 'signal'> {}

/** The names in {@link EventsOptions}. */
export const EVENTS_OPTION_NAMES = optionNames<EventsOptions>({ after: true, progress: true, signal: true });
/** The names in {@link StreamOptions}. */
export const STREAM_OPTION_NAMES = optionNames<StreamOptions>({
  durability: true,
  progress: true,
  signal: true,
});

/**
 * The events of one task, in order, ending with the result. Read them with one `for await` loop at a time.
 *
 * The loop resumes by itself after a lost connection or a broker restart, without a gap or a duplicate. Leaving the loop
 * stops reading, but not the task. Another loop continues where the last one stopped.
 */
export class TaskStream implements AsyncIterable<StreamEvent> {
  readonly mailbox: string;
  readonly id: string;
  private readonly signal: AbortSignal | undefined;
  private readonly withProgress: boolean;
  private readonly deps: TaskStreamDependencies;
  private readonly published: Promise<unknown> | undefined;
  private lastNumber: number;
  private joined = '';
  /** The text chunks after {@link joined}. A string that grew chunk by chunk would keep an object for each one. */
  private readonly chunks: string[] = [];
  /** The length of the text at the last question. A retry discards only the text after that. */
  private keptLength = 0;
  private isReading = false;

  /**
   * @param publish publishes the task, once the arguments are checked. Its error is thrown by the loop.
   * @throws HubError `invalid`, naming the argument.
   */
  constructor(
    task: TaskAddress,
    { after, progress = false, signal }: EventsOptions,
    deps: TaskStreamDependencies,
    publish?: () => Promise<unknown>,
  ) {
    const { mailbox, id } = taskRefOf(task);
    checkSignal(signal, 'signal');
    if (typeof progress !== 'boolean') throw invalidField('progress', 'must be true or false');
    this.withProgress = progress;
    this.mailbox = mailbox;
    this.id = id;
    this.lastNumber = count(after, 'after');
    this.signal = signal;
    this.deps = deps;
    this.published = signal?.aborted ? undefined : publish?.();
    this.published?.catch(() => {});
  }

  /** The number of the last event that the loop has received. Pass it as `after` to resume in another process. */
  get cursor(): number {
    return this.lastNumber;
  }

  /** The text chunks that the loop has received, joined, without those of failed attempts. */
  get text(): string {
    this.joinChunks();
    return this.joined;
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<StreamEvent, undefined, undefined> {
    if (this.isReading)
      throw new HubError(
        'precondition',
        'this stream is already being read; call events() for another reader',
      );
    const { signal } = this;
    const reader = new EventReader(this, this.lastNumber, this.deps);
    reader.withProgress = this.withProgress;
    const aborted = Promise.withResolvers<void>();
    const abort = (): void => {
      reader.close();
      aborted.resolve();
    };
    this.isReading = true;
    signal?.addEventListener('abort', abort, { once: true });
    try {
      this.checkNotAborted();
      await Promise.race([this.published, aborted.promise]);
      let idleResponses = 0;
      let { cursor } = reader;
      for (let events = await reader.next(); events !== undefined; events = await reader.next()) {
        // The cursor also counts the events that the reader skips.
        idleResponses = reader.cursor === cursor && events.length === 0 ? idleResponses + 1 : 0;
        cursor = reader.cursor;
        // An idle broker responds at once, and then every 5 s. So the intervals of the checks double.
        if (idleResponses > 1 && Number.isInteger(Math.log2(idleResponses)))
          void this.deps.waitWarnings.check('stream', this);
        for (const event of events) {
          this.checkNotAborted();
          this.apply(event);
          yield event;
          if (event.kind === 'end') return;
        }
        this.joinChunks();
      }
      this.checkNotAborted();
    } finally {
      this.isReading = false;
      signal?.removeEventListener('abort', abort);
      reader.close();
    }
  }

  private apply(event: StreamEvent): void {
    this.lastNumber = event.number;
    if (event.kind === 'output' && event.content.kind === 'text') this.chunks.push(event.content.text());
    else if (event.kind === 'question') this.keptLength = this.text.length;
    else if (event.kind === 'attempt') this.joined = this.text.slice(0, this.keptLength);
  }

  private joinChunks(): void {
    this.joined += this.chunks.splice(0).join('');
  }

  private checkNotAborted(): void {
    if (!this.signal?.aborted) return;
    const message = `reading the events of task ${this.id} was aborted`;
    throw new HubError('cancelled', message, { cause: this.signal.reason as unknown });
  }
}
