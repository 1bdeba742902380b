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

/** The dependencies of a {@link WatchedFile} that don't depend on the file's format. */
export interface WatchContext {
  readonly clock: Clock;
  readonly logger: Logger;
  /** Called after each change. Without an error, the new value is in use; otherwise the previous one stays. */
  readonly onReload?: (error: HubError | undefined) => void;
}

/** Options of a {@link WatchedFile}. */
export interface WatchedFileOptions<T> extends WatchContext {
  readonly path: string;
  /** The name of the file in messages, such as `auth.tokensFile: the file a`. */
  readonly what: string;
  /** Parses the text. Throws HubError if it is invalid. */
  readonly read: (text: string) => T;
}

/**
 * The parsed content of a file, which is reloaded when the file changes.
 *
 * The file is polled, because Kubernetes volumes replace symbolic links and network file systems don't report changes.
 * If the file is invalid or missing, this is logged, and the previous value stays in use. A file that has become empty
 * counts as invalid, because a failed write leaves one; an intentionally empty file needs a comment.
 */
export class WatchedFile<T> {
  /** The value that is in use. */
  value: T;
  private readonly options: WatchedFileOptions<T>;
  private text: string;
  /** The content at the last poll. It is applied once two consecutive polls agree. */
  private lastRead: string;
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
    this.value = options.read(this.text);
    if (isEmpty(this.text)) options.logger.warn({ path: options.path }, `${options.what} is empty`);
    this.schedule();
  }

  /** Stops checking the file. */
  close(): void {
    this.closed = true;
    this.timer?.cancel();
  }

  private schedule(): void {
    if (this.closed) return;
    const wait = this.lastRead === this.text ? POLL_MS : RECHECK_MS;
    this.timer = this.options.clock.after(wait, () => void this.poll().then(() => this.schedule()));
  }

  private async poll(): Promise<void> {
    const { path, what, read, logger, onReload } = this.options;
    let text: string;
    try {
      text = textIn(await readFile(path));
    } catch (error) {
      // A single failure may only mean that the file is being replaced.
      if (++this.readFailures === 2) {
        const { message } = toHubError(error);
        logger.warn(
          { path, error: message },
          `${what} can't be read any more; its previous content stays in effect, but a broker does not start without it`,
        );
      }
      return;
    }
    this.readFailures = 0;
    const isStable = text === this.lastRead;
    this.lastRead = text;
    if (this.closed || !isStable || text === this.text) return;
    this.text = text;
    try {
      if (isEmpty(text))
        throw new HubError('invalid', 'it is empty; if that is intended, write a comment into it: # nothing');
      this.value = read(text);
      logger.info({ path }, `${what} was reloaded`);
      onReload?.(undefined);
    } catch (error) {
      const { message } = toHubError(error);
      logger.error(
        { path, error: message },
        `${what} has changed, but is invalid; its previous content stays in effect`,
      );
      onReload?.(toHubError(error));
    }
  }
}

function isEmpty(text: string): boolean {
  return text.trim() === '';
}
