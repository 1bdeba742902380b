import { MultiBar } from 'cli-progress';
import { singleLine } from './program.ts';

/** Progress bars for several pieces of work. */
export interface Bars {
  /** Adds a bar for a piece of work with `total` steps. */
  add(name: string, total: number): Bar;
  stop(): void;
}

/** The progress of one piece of work. */
export interface Bar {
  /** Another step is done. */
  step(note: string): void;
  /** Sets the status text beside the bar. */
  note(note: string): void;
}

/** Animated bars on a terminal. Otherwise one line per quarter, so that logs stay readable. */
export function createBars(stream: NodeJS.WriteStream): Bars {
  return stream.isTTY ? terminalBars(stream) : lines(stream);
}

function terminalBars(stream: NodeJS.WriteStream): Bars {
  const bars = new MultiBar({
    format: '  {name} [{bar}] {value}/{total}  {note}',
    barCompleteChar: '█',
    barIncompleteChar: '░',
    barsize: 30,
    hideCursor: true,
    stream,
  });
  return {
    add(name, total) {
      const bar = bars.create(total, 0, { name: name.padEnd(10), note: '' });
      return {
        step: (note) => bar.increment(1, { note: singleLine(note) }),
        note: (note) => bar.update({ note: singleLine(note) }),
      };
    },
    stop: () => bars.stop(),
  };
}

function lines(stream: NodeJS.WritableStream): Bars {
  return {
    add(name, total) {
      const every = Math.ceil(total / 4);
      let done = 0;
      return {
        step() {
          done++;
          if (done % every === 0 || done === total) stream.write(`  ${name}: ${done} of ${total}\n`);
        },
        note() {},
      };
    },
    stop() {},
  };
}
