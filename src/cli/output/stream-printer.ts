import type { AttemptEvent, InputEvent, QuestionEvent, StreamEvent, TaskRef } from '../../client/index.ts';
import { withoutControls } from '../../std/terminal.ts';
import { time } from './format.ts';
import { note } from './output.ts';
import { PayloadPrinter } from './payload-printer.ts';
import { questionLines } from './question-lines.ts';
import type { Terminal } from '../terminal.ts';
import { senderText } from './sender.ts';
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
  private hasSteps = false;
  /** The task's own question that was printed last, while it is open. */
  private question: QuestionEvent | undefined;
  /** An early input may precede the first attempt, so the number of the event does not tell. */
  private isFirstAttempt: boolean;

  /** @param isFromStart whether the printer gets all events of the task */
  constructor(terminal: Pick<Terminal, 'stdout' | 'stderr'>, task: TaskRef, isFromStart: boolean) {
    this.terminal = terminal;
    this.task = task;
    this.isFirstAttempt = isFromStart;
    this.hasOutput = !isFromStart;
    this.hadOutputAtQuestion = !isFromStart;
  }

  /** @param signal interrupts the download of an uploaded result */
  async print(event: StreamEvent, signal?: AbortSignal): Promise<void> {
    switch (event.kind) {
      case 'output':
        this.hasOutput = true;
        // Standard output can't take back what a finished step has printed.
        return event.repeated ? undefined : this.write(event.content);
      case 'attempt':
        this.hasOutput = this.hadOutputAtQuestion;
        if (!this.isFirstAttempt) this.reportAttempt(event);
        this.isFirstAttempt = false;
        this.question = undefined;
        return;
      case 'question':
        this.hadOutputAtQuestion = this.hasOutput;
        return this.reportQuestion(event);
      case 'subtaskQuestion':
        return this.report(...questionLines(this.task, event));
      case 'subtaskQuestionClosed':
        return this.report(`Question ${event.question} is closed.`);
      case 'input':
        return this.reportInput(event);
      case 'earlyInput':
        return this.report(`${event.name ? `Input ${event.name}` : 'Answered'}${inputText(event.content)}`);
      case 'step':
        this.hasSteps = true;
        return;
      case 'progress':
        return;
      case 'wait':
        if (event.inputName !== undefined) return;
        return this.report(
          event.woken ? 'The task was woken.' : `The task sleeps until ${time(event.untilMs)}.`,
        );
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

  private reportQuestion(question: QuestionEvent): void {
    if (question.repeated && question.openedNumber === this.question?.openedNumber) return;
    this.question = question;
    this.report(...questionLines(this.task, question));
  }

  private reportInput({ timedOut, content }: InputEvent): void {
    const { question } = this;
    this.question = undefined;
    if (!timedOut) return this.report(`Answered${inputText(content)}`);
    if (!question) return this.report('The question has timed out, or the task has withdrawn it.');
    const wasDue = (question.timeoutAtMs ?? Infinity) <= content.atMs;
    this.report(wasDue ? 'The question has timed out.' : 'The task has withdrawn the question.');
  }

  private reportAttempt({ attempt, executor }: AttemptEvent): void {
    // The attempt that follows a replay has no executor yet.
    const subject = `Attempt ${attempt}${executor === '' ? '' : ` by ${executor}`}`;
    const except = this.hasSteps
      ? ' The output of finished steps stays valid, and is not printed again.'
      : '';
    this.report(`${subject} starts over, from the last question if there was one.${except}`);
  }

  private write(content: HasPayload): void {
    const { stdout } = this.terminal;
    if (stdout.isTTY !== true) return void stdout.write(content.payload);
    const text = withoutControls(
      withCharacters(this.decoder.decode(content.payload, { stream: true }), content),
    );
    stdout.write(text);
    if (text !== '') this.isLineOpen = !text.endsWith('\n');
  }

  private report(...lines: readonly string[]): void {
    this.endLine();
    note(this.terminal.stderr, ...lines);
  }
}

function inputText(input: InputEvent['content']): string {
  return `${input.answeredBy ? ` by ${senderText(input)}` : ''}: ${payloadText(input)}`;
}
