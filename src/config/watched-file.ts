import { readFile } from 'node:fs/promises';
import { readText } from './read-text.ts';
import type { Clock, Timer } from '../std/clock.ts';
import { HubError, toHubError } from '../std/errors.ts';
import type { Logger } from '../std/logger.ts';
import { textIn } from '../std/text.ts';

/** How often to check a file, in milliseconds. Kubernetes itself takes up to a minute to update one. */
const LOOK_MS = 1000;
/** How soon to check it again after a change, in milliseconds: it may just be being written. */
const AGAIN_MS = 50;

/** The dependencies of a {@link WatchedFile} that don't depend on the file's format. */
export interface WatchContext {
  readonly clock: Clock;
  readonly logger: Logger;
  /** Called after each change. Without an error, the new value is in use; otherwise the previous one stays. */
  readonly onReload?: (error: HubError | undefined) => void;
}

/** The dependencies of a {@link WatchedFile}. */
export interface LiveFileOptions<T> extends WatchContext {
  readonly path: string;
  /** The name of the file in messages, such as `auth.tokensFile: the file a`. */
  readonly what: string;
  /** Parses the text. Throws HubError if it is not accepted. */
  readonly read: (text: string) => T;
}

/**
 * The parsed content of a file, which is kept up to date when the file changes.
 *
 * The file is read periodically instead of being watched, because Kubernetes volumes replace links and network file
 * systems don't report changes. If the new text is not accepted or the file is missing, this is logged, and the
 * previous value stays in use. So it does if the file has become empty, because a write that fails half-way leaves such
 * a file; whoever means it leaves a comment.
 */
export class WatchedFile<T> {
  /** The value that is in use. */
  value: T;
  private readonly options: LiveFileOptions<T>;
  private text: string;
  /** What the file said at the last look. It is taken if it still says so at the next one. */
  private seen: string;
  private timer: Timer | undefined;
  private closed = false;
  /** How many times in a row the file could not be read. */
  private missed = 0;

  /**
   * Reads the file, and starts checking it for changes.
   *
   * @throws HubError `invalid` if the file can't be read or is not accepted.
   */
  constructor(options: LiveFileOptions<T>) {
    this.options = options;
    this.text = this.seen = readText(options.path, options.what);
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
    const wait = this.seen === this.text ? LOOK_MS : AGAIN_MS;
    this.timer = this.options.clock.after(wait, () => void this.look().then(() => this.schedule()));
  }

  private async look(): Promise<void> {
    const { path, what, read, logger, onReload } = this.options;
    let text: string;
    try {
      text = textIn(await readFile(path));
    } catch (error) {
      // The first time, the file may just be in the middle of being replaced.
      if (++this.missed === 2) {
        const { message } = toHubError(error);
        logger.warn(
          { path, error: message },
          `${what} can't be read any more; what it said stays in force, but a broker does not start without it`,
        );
      }
      return;
    }
    this.missed = 0;
    const isWhole = text === this.seen;
    this.seen = text;
    if (this.closed || !isWhole || text === this.text) return;
    this.text = text;
    try {
      if (isEmpty(text))
        throw new HubError('invalid', 'it is empty; if that is meant, write a comment into it: # nothing');
      this.value = read(text);
      logger.info({ path }, `${what} has changed, and is in force`);
      onReload?.(undefined);
    } catch (error) {
      const { message } = toHubError(error);
      logger.error(
        { path, error: message },
        `${what} has changed, and can't be taken; what it said before stays`,
      );
      onReload?.(toHubError(error));
    }
  }
}

function isEmpty(text: string): boolean {
  return text.trim() === '';
}
