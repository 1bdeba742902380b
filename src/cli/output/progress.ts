import { SingleBar } from 'cli-progress';
import type { Terminal } from '../terminal.ts';

/** A progress bar, shown only on a terminal. */
export class Progress implements Disposable {
  private readonly bar: SingleBar | undefined;

  /** @param label label in front of the bar */
  constructor(screen: Terminal['stderr'], label: string, total: number) {
    if (screen.isTTY !== true) return;
    const format = `${label} {bar} {percentage} %  {note}`;
    this.bar = new SingleBar({
      format,
      stream: screen,
      hideCursor: true,
      clearOnComplete: true,
      barsize: 30,
    });
    this.bar.start(total, 0, { note: '' });
  }

  update(value: number, note: string): void {
    this.bar?.update(value, { note });
  }

  [Symbol.dispose](): void {
    this.bar?.stop();
  }
}
