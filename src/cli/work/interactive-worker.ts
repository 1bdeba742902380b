import { RetryLater } from '../../client/tasks/failures.ts';
import type { ReceivedTask, TaskContext } from '../../client/index.ts';
import type { Line } from '../input/line-decoder.ts';
import { LineDecoder } from '../input/line-decoder.ts';
import { note, warn } from '../output/output.ts';
import type { Terminal } from '../terminal.ts';
import { contentOf, withCharacters } from '../output/views.ts';

/** A worker that shows each payload on the terminal, and reads the result from the user. */
export class InteractiveWorker implements Disposable {
  private readonly terminal: Terminal;
  private readonly decoder = new LineDecoder();
  /** Set while a prompt is open. Lines typed at other times are dropped, so that they answer no unseen task. */
  private onLine: ((line: Line) => void) | undefined;
  /** Whether the next line may be meant for a task that was aborted during its prompt. */
  private isLineStale = false;

  /** `onEnd` is called at the end of the input, such as after Ctrl-D. */
  constructor(terminal: Terminal, onEnd: () => void) {
    this.terminal = terminal;
    // The terminal driver provides line editing, and turns Ctrl-C into a signal.
    terminal.stdin.on('data', this.read).once('end', onEnd);
    note(terminal.stderr, 'Answer each task with a line. Ctrl-C stops, and requeues the open task.');
  }

  /** Shows a task, and resolves with the next line that is not empty. @throws RetryLater if the task is aborted. */
  async answer(task: ReceivedTask, { signal }: Pick<TaskContext, 'signal'>): Promise<string> {
    const { stderr } = this.terminal;
    const from = task.requester === '' ? '' : ` from ${task.requester}`;
    const shown = task.uploaded
      ? contentOf(task)
      : withCharacters(Buffer.from(task.payload).toString(), task);
    note(stderr, '', `${task.id}${from}: ${shown}`);
    for (;;) {
      const line = await this.prompt(signal);
      if (line === undefined) throw new RetryLater(1_000, 'the user has not answered');
      if (line.problem !== undefined)
        warn(stderr, `the answer was not sent: it ${line.problem}; set the terminal to UTF-8`);
      else if (line.text.trim() !== '') return line.text;
    }
  }

  [Symbol.dispose](): void {
    this.terminal.stdin.off('data', this.read).pause();
  }

  private readonly read = (chunk: Buffer): void => {
    for (const line of this.decoder.write(chunk)) {
      if (this.isLineStale) this.refuseLine();
      else this.onLine?.(line);
    }
  };

  private refuseLine(): void {
    this.isLineStale = false;
    warn(
      this.terminal.stderr,
      'the answer was not sent: it may be meant for an earlier task, which was aborted',
    );
    if (this.onLine) this.terminal.stderr.write('> ');
  }

  /** Resolves with the next line, or with undefined when the signal is aborted. */
  private async prompt(signal: AbortSignal): Promise<Line | undefined> {
    if (signal.aborted) return undefined;
    const { promise, resolve } = Promise.withResolvers<Line | undefined>();
    const abort = (): void => resolve(undefined);
    this.onLine = resolve;
    signal.addEventListener('abort', abort);
    this.terminal.stderr.write('> ');
    const line = await promise;
    signal.removeEventListener('abort', abort);
    this.onLine = undefined;
    this.isLineStale = line === undefined;
    return line;
  }
}
