import { create } from '@bufbuild/protobuf';
import type { MessageInitShape } from '@bufbuild/protobuf';
import type { SendInputResponse } from '../../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { SendInputRequestSchema } from '../../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import type { Question, Wait, WaitOpened } from '../../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import type { HubError } from '../../../../../src/std/errors.ts';
import { contentText, textContent } from '../../../clients/event-text.ts';
import { answerersOf, CLERK, strangersTo } from '../../checkers/steps/answerer-checks.ts';
import { openSubtaskQuestions } from '../../checkers/steps/subtask-checks.ts';
import { answerTo } from '../../checkers/steps/wait-checks.ts';
import type { StreamEnvironment } from '../stream-environment.ts';
import type { UnaryCalls } from '../unary-calls.ts';
import { ENDLESS_MS, UNSENT_INPUT } from './concurrent-script.ts';
import { openWaitsIn } from './journal-view.ts';
import { INPUT_NAMES, LONG_SLEEP_MS, ungrouped } from './script.ts';
import type { StepTask } from './step-task.ts';

type Input = MessageInitShape<typeof SendInputRequestSchema>;
type Asked = Pick<Question, 'content' | 'inputName' | 'timeoutAtMs'>;

/** Errors that a valid call may get at any time. */
const EXPECTED: readonly HubError['code'][] = ['unavailable', 'exhausted', 'precondition'];

/**
 * Answers questions, sends early inputs and wakes tasks. Some questions are left to their timeouts, and those of descendants
 * are mostly answered at the root. So a world converges only if timeouts fire and roots show these questions.
 */
export class Callers {
  private readonly world: StreamEnvironment;
  private readonly calls: UnaryCalls;
  /** The answers that arrive when their task has its next question. */
  private readonly lateInputs = new Map<StepTask, Input>();
  private inputs = 0;

  constructor(world: StreamEnvironment, calls: UnaryCalls) {
    this.world = world;
    this.calls = calls;
  }

  /** Sends some of the inputs that the task will wait for, whatever it is doing then. */
  sendEarlyInputs(task: StepTask): void {
    const { random } = this.world;
    for (const { name } of ungrouped(task.plan.script)) {
      if (!INPUT_NAMES.includes(name) || random.chance(0.4)) continue;
      const input = this.inputOf({ content: textContent(name), name });
      const send = (): void => this.send(task, input);
      for (let times = 1 + random.below(3); times > 0; times--) this.calls.later(100, send);
    }
  }

  /** Responds to the event with this number, if the task waits for something there. */
  attend(task: StepTask, number: number): void {
    const { event } = task.events[number - 1] ?? {};
    const waits = (): boolean => task.waitsAt(number);
    const isShown = (): boolean => !task.hasEnded && openSubtaskQuestions(task).has(number);
    if (event?.case === 'waitOpened') this.attendOpened(task, event.value, number);
    else if (event?.case === 'wait' && task.replayVersion === 1) this.wake(task, event.value, waits);
    else if (event?.case === 'subtaskQuestion')
      this.answer(task, event.value.question!, { questionNumber: number }, isShown);
    else if (event?.case === 'question' && (!task.parent || this.world.random.chance(0.2))) {
      const { inputName: name } = event.value;
      this.answer(task, event.value, name === '' ? { questionNumber: number } : { name }, waits);
    }
  }

  /** A wait of replay version 2 may end before readers see it. Most questions are answered only when they are shown. */
  private attendOpened(task: StepTask, opened: WaitOpened, number: number): void {
    const { question: content, inputName, atMs, durationMs } = opened;
    const isOpen = (): boolean =>
      !task.hasEnded && openWaitsIn(task.events).some((wait) => wait.number === number);
    const untilMs = durationMs === undefined ? 0n : atMs + durationMs;
    const question = { content, inputName, timeoutAtMs: untilMs };
    if (content && inputName !== '') this.answer(task, question, { name: inputName }, isOpen);
    else if (content && this.world.random.chance(0.3))
      this.answer(task, question, { questionNumber: number }, isOpen);
    else if (!content && (durationMs ?? Infinity) < ENDLESS_MS) this.wake(task, { atMs, untilMs }, isOpen);
  }

  private answer(task: StepTask, question: Asked, address: Input, isOpen: () => boolean): void {
    if (question.inputName === UNSENT_INPUT) return;
    const { random } = this.world;
    const earlier = this.lateInputs.get(task);
    if (earlier && this.lateInputs.delete(task)) {
      this.calls.later(10, () => this.send(task, earlier));
      if (task.plan.hasAnswerers && earlier.questionNumber) this.sendWithoutNumber(task, earlier);
    }
    if (question.timeoutAtMs > 0n && random.chance(0.5)) return;
    const fields = {
      ...address,
      content: textContent(answerTo(contentText(question.content), question.inputName)),
    };
    const input = this.inputOf(fields);
    this.repeatWhile(isOpen, () => this.send(task, input));
    // The task may have continued, or asked its next question, by then.
    const late = random.chance(0.5) ? input : this.inputOf(fields);
    if (random.chance(0.3)) this.calls.later(150, () => this.send(task, late));
    else this.lateInputs.set(task, late);
  }

  private wake(
    task: StepTask,
    { atMs, untilMs }: Pick<Wait, 'atMs' | 'untilMs'>,
    sleeps: () => boolean,
  ): void {
    if (untilMs === atMs || (untilMs - atMs < LONG_SLEEP_MS && this.world.random.chance(0.8))) return;
    const wake = (): void => {
      task.wakes++;
      this.calls.call<undefined>(
        ({ waker }, done) => waker.wake(task, (error) => done(error, undefined)),
        (error) => this.checkError(task, error),
      );
    };
    this.calls.later(150, () => this.repeatWhile(sleeps, wake));
  }

  private send(task: StepTask, input: Input): void {
    // A sub-task may be created again, and its event numbers then start again.
    if (task.parent && task.hasEnded) return;
    const address = { mailbox: task.mailbox, taskId: task.id };
    const sender = task.plan.hasAnswerers ? CLERK : undefined;
    if (sender) this.sendAsStranger(task, { ...input, ...address });
    const request = create(SendInputRequestSchema, { ...input, ...address, sender });
    const { inputId } = request;
    const isForwarded = task.events[request.questionNumber - 1]?.event.case === 'subtaskQuestion';
    this.calls.call<SendInputResponse>(
      ({ inputs }, done) => inputs.send(request, done),
      (error, response) => {
        this.world.trace(() => `input ${inputId} of ${task.id}: ${error?.message ?? response.number}`);
        if (error ?? isForwarded) return this.checkError(task, error);
        const before = task.inputs.get(inputId) ?? response.number;
        task.check(before === response.number, `the input ${inputId} has two numbers`);
        task.inputs.set(inputId, response.number);
      },
    );
  }

  /** A second clerk has seen an earlier question, and does not say which. */
  private sendWithoutNumber(task: StepTask, { content }: Input): void {
    const fields = { mailbox: task.mailbox, taskId: task.id, content, sender: CLERK };
    const request = create(SendInputRequestSchema, this.inputOf(fields));
    this.calls.call<SendInputResponse>(
      ({ inputs }, done) => inputs.send(request, done),
      (error) => this.checkError(task, error),
    );
  }

  /** Races the clerk for a wait. */
  private sendAsStranger(task: StepTask, input: Input): void {
    const { random } = this.world;
    const { event } = task.events[(input.questionNumber ?? 0) - 1] ?? {};
    const ofSubtask = event?.case === 'subtaskQuestion' ? event.value.question!.answerers : undefined;
    if ((!ofSubtask && task.replayVersion !== 2) || random.chance(0.5)) return;
    const strangers = strangersTo(ofSubtask ?? answerersOf(task));
    const fields = {
      ...input,
      content: textContent('stranger'),
      sender: strangers[random.below(strangers.length)],
    };
    const request = create(SendInputRequestSchema, this.inputOf(fields));
    this.calls.call<SendInputResponse>(
      ({ inputs }, done) => inputs.send(request, done),
      (error) => this.checkError(task, error?.code === 'permission' ? undefined : error),
    );
  }

  private checkError(task: StepTask, error: HubError | undefined): void {
    if (!error || EXPECTED.includes(error.code) || (error.code === 'not_found' && task.hasEnded)) return;
    throw task.violation(`a call fails: ${error.message}`);
  }

  private inputOf(fields: Input): Input {
    return { ...fields, inputId: `${this.world.random.token(2)}-${++this.inputs}` };
  }

  private repeatWhile(holds: () => boolean, action: () => void): void {
    this.calls.later(60, () => {
      if (!holds()) return;
      action();
      this.repeatWhile(holds, action);
    });
  }
}
