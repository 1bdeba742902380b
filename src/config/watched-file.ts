import { readFile } from 'node:fs/promises';
import { readText } from './read-text.ts';
import type { Clock, Timer } from '../std/clock.ts';
import { HubError, toHubError } from '../std/errors.ts';
import type { Logger } from '../std/logger.ts';
import { textIn } from '../std/text.ts';

/** How often to check a file, in milliseconds. Kubernetes itself takes up to a minute to update one. */
const POLL_MS = 1000;
/** How soon to check again after a change, in milliseconds. The file may be partly written. */
const RECHECK_MS = 50;
/** How long a valid file may still be only a part of what its writer intends, in milliseconds. */
const SETTLE_MS = 5000;

/** The dependencies of a {@link WatchedFile} that don't depend on the file's format. */
export interface WatchContext {
  readonly clock: Clock;
  readonly logger: Logger;
  /** Called after each change. With an error, the file was refused. */
  readonly onReload?: (error: HubError | undefined) => void;
}

/** Options of a {@link WatchedFile}. */
export interface WatchedFileOptions<T> extends WatchContext {
  readonly path: string;
  /** The name of the file in messages, such as `auth.tokensFile: the file a`. */
  readonly what: string;
  /** Parses the text. Throws HubError if it is invalid. `accepted` is the value of the last valid text. */
  readonly read: (text: string, accepted?: T) => T;
  /**
   * The value while the file is refused, for a file that grants access: what its text still grants. The text of an
   * unreadable file is ''. Must not throw. By default, the accepted value stays in use.
   */
  readonly remaining?: (text: string, accepted: T) => T;
}

/**
 * The parsed content of a file, which is reloaded when the file changes.
 *
 * The file is polled, because Kubernetes volumes replace symbolic links and network file systems don't report changes.
 * A file that is invalid or missing is refused and logged. So is a file that has become empty, because a failed write
 * leaves one; an intentionally empty file needs a comment.
 */
export class WatchedFile<T> {
  /** The value that is in use. */
  value: T;
  private readonly options: WatchedFileOptions<T>;
  private accepted: T;
  /** The content that was applied or refused last; `undefined` if the file can't be read. */
  private text: string | undefined;
  /** The content at the last poll. It is applied once two consecutive polls agree. */
  private lastRead: string | undefined;
  /** On the monotonic clock; `Infinity` while the file is refused. */
  private settlesAt = -Infinity;
  private timer: Timer | undefined;
  private closed = false;
  /** How many times in a row the file could not be read. */
  private readFailures = 0;

  /**
   * Reads the file, and starts polling it for changes.
   *
   * @throws HubError `invalid` if the file can't be read or is invalid.
   */
  constructor(options: WatchedFileOptions<T>) {
    this.options = options;
    this.text = this.lastRead = readText(options.path, options.what);
    this.value = this.accepted = options.read(this.text);
    if (isEmpty(this.text)) options.logger.warn({ path: options.path }, `${options.what} is empty`);
    this.schedule();
  }

  /** Whether the file is neither refused nor has just changed, so that its writer has probably finished. */
  get isSettled(): boolean {
    return this.options.clock.elapsed() >= this.settlesAt;
  }

  /** Stops checking the file. */
  close(): void {
    this.closed = true;
    this.timer?.cancel();
  }

  private schedule(): void {
    if (this.closed) return;
    const wait = this.lastRead === this.text || isEmpty(this.lastRead ?? '') ? POLL_MS : RECHECK_MS;
    this.timer = this.options.clock.after(wait, () => void this.poll().then(() => this.schedule()));
  }

  private async poll(): Promise<void> {
    const { path, what, read, clock, logger, onReload } = this.options;
    let text: string;
    try {
      text = textIn(await readFile(path));
    } catch (error) {
      // A single failure may only mean that the file is being replaced.
      if (++this.readFailures !== 2 || this.closed) return;
      this.text = this.lastRead = undefined;
      return this.refuse("can't be read any more, and a broker does not start without it", error);
    }
    this.readFailures = 0;
    const isStable = text === this.lastRead;
    this.lastRead = text;
    if (this.closed || !isStable || text === this.text) return;
    this.text = text;
    try {
      if (isEmpty(text))
        throw new HubError('invalid', 'it is empty; if that is intended, write a comment into it: # nothing');
      this.value = this.accepted = read(text, this.accepted);
    } catch (error) {
      return this.refuse('has changed, but is invalid', error);
    }
    this.settlesAt = clock.elapsed() + SETTLE_MS;
    logger.info({ path }, `${what} was reloaded`);
    onReload?.(undefined);
  }

  private refuse(problem: string, cause: unknown): void {
    const { path, what, remaining, logger, onReload } = this.options;
    const error = toHubError(cause);
    if (remaining) this.value = remaining(this.text ?? '', this.accepted);
    this.settlesAt = Infinity;
    const effect = remaining
      ? 'only its intact entries stay in effect'
      : 'its previous content stays in effect';
    logger.error({ path, error: error.message }, `${what} ${problem}; ${effect}`);
    onReload?.(error);
  }
}

function isEmpty(text: string): boolean {
  return text.trim() === '';
}
