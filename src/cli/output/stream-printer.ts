import type { StreamEvent, TaskRef } from '../../client/index.ts';
import { printable } from '../../std/terminal.ts';
import { answerCommand } from './answer-command.ts';
import { note } from './output.ts';
import { PayloadPrinter } from './payload-printer.ts';
import type { Terminal } from '../terminal.ts';
import type { HasPayload } from './views.ts';
import { payloadText, withCharacters } from './views.ts';

/** Writes the output of a task to standard output, and describes its other events on standard error. */
export class StreamPrinter {
  private readonly terminal: Pick<Terminal, 'stdout' | 'stderr'>;
  private readonly task: TaskRef;
  /** For a terminal. A character may be split across chunks of bytes. */
  private readonly decoder = new TextDecoder();
  private isLineOpen = false;
  /** Whether the task may have output that no later attempt has superseded. */
  private hasOutput: boolean;
  private hadOutputAtQuestion: boolean;

  /** @param isFromStart whether the printer gets all events of the task */
  constructor(terminal: Pick<Terminal, 'stdout' | 'stderr'>, task: TaskRef, isFromStart: boolean) {
    this.terminal = terminal;
    this.task = task;
    this.hasOutput = !isFromStart;
    this.hadOutputAtQuestion = !isFromStart;
  }

  /** @param signal interrupts the download of an uploaded result */
  async print(event: StreamEvent, signal?: AbortSignal): Promise<void> {
    switch (event.kind) {
      case 'output':
        this.hasOutput = true;
        return this.write(event.content);
      case 'attempt':
        this.hasOutput = this.hadOutputAtQuestion;
        if (event.number > 1)
          this.report(
            `Attempt ${event.attempt} by ${event.executor} starts over, from the last question if there was one.`,
          );
        return;
      case 'question':
        this.hadOutputAtQuestion = this.hasOutput;
        this.report(`Question: ${payloadText(event.content)}`);
        return this.report(`To answer: ${answerCommand(this.task, event.number)}`);
      case 'input':
        return this.report(`Answered: ${payloadText(event.content)}`);
      case 'end':
        if (this.hasOutput) return;
        if (!event.result.uploaded) return this.write(event.result);
        await new PayloadPrinter(this.terminal.stdout, signal).raw(event.result);
    }
  }

  /** In a terminal, ends an unfinished line of output, so that a message or the prompt starts on its own line. */
  endLine(): void {
    if (this.isLineOpen) this.terminal.stdout.write('\n');
    this.isLineOpen = false;
  }

  private write(content: HasPayload): void {
    const { stdout } = this.terminal;
    if (stdout.isTTY !== true) return void stdout.write(content.payload);
    const text = printable(withCharacters(this.decoder.decode(content.payload, { stream: true }), content));
    stdout.write(text);
    if (text !== '') this.isLineOpen = !text.endsWith('\n');
  }

  private report(text: string): void {
    this.endLine();
    note(this.terminal.stderr, text);
  }
}
