import type { Hub, TaskProgress } from '../../client/index.ts';
import { TaskInfo } from '../../client/queries/task-query.ts';
import type { Clock, Timer } from '../../std/clock.ts';
import { suggestMailbox } from '../../client/connection/mailbox-hints.ts';
import type { Screen } from '../../std/terminal.ts';
import { colorsOf, continued } from '../../std/terminal.ts';
import type { TaskWait } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { Broker, WaitCause } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { Cli } from '../cli.ts';
import { explainTask } from '../commands/task/why.ts';
import { questionLines } from './question-lines.ts';
import { payloadText, schemaText } from './views.ts';

/** Long enough that most tasks finish before the first poll. */
const POLL_MS = 2_000;
/** For a task that waits for a tree, each explanation makes the broker search that tree. */
const TREE_POLL_MS = 15_000;

/** Shows the progress of a task, and what it is waiting for, while the user waits for its result. */
export class WaitReporter implements Disposable {
  private readonly hub: Hub;
  private readonly task: { readonly to: string; readonly id: string };
  private readonly clock: Clock;
  private readonly screen: Screen;
  private timer: Timer;
  private lastCause = '';
  private lastSubtaskQuestion = 0;
  private nextExplanationMs = 0;
  private closed = false;

  constructor(
    hub: Hub,
    task: { readonly to: string; readonly id: string },
    { clock, terminal }: Pick<Cli, 'clock' | 'terminal'>,
  ) {
    this.hub = hub;
    this.task = task;
    this.clock = clock;
    this.screen = terminal.stderr;
    this.timer = clock.after(POLL_MS, () => void this.poll());
  }

  progressed({ percent, message }: TaskProgress): void {
    this.print(`${percent} % ${message}`);
  }

  [Symbol.dispose](): void {
    this.closed = true;
    this.timer.cancel();
  }

  /** Checks the task regularly, and prints only changes. */
  private async poll(): Promise<void> {
    const { to: mailbox, id: taskId } = this.task;
    const explain = this.clock.now() >= this.nextExplanationMs;
    try {
      const { task, wait } = await this.hub.call(Broker.method.getTask, { taskId, mailbox, explain });
      const info = task && !this.closed ? new TaskInfo(task) : undefined;
      if (info) this.reportSubtaskQuestions(info);
      if (info && wait) await this.reportWait(info, wait);
    } catch {
      // The task may not be published yet, or the broker can't be reached; the request itself reports errors.
    }
    if (!this.closed) this.timer = this.clock.after(POLL_MS, () => void this.poll());
  }

  private reportSubtaskQuestions({ subtaskQuestions }: TaskInfo): void {
    for (const question of subtaskQuestions.filter(({ number }) => number > this.lastSubtaskQuestion)) {
      this.lastSubtaskQuestion = question.number;
      for (const line of questionLines({ mailbox: this.task.to, id: this.task.id }, question))
        this.print(line);
    }
  }

  private async reportWait(info: TaskInfo, wait: TaskWait): Promise<void> {
    const { question, attempts, subtaskQuestions } = info;
    const last = wait.chain.at(-1);
    if (last) this.nextExplanationMs = this.clock.now() + TREE_POLL_MS;
    const sleepsUntil = wait.cause === WaitCause.SLEEP ? wait.untilMs : 0;
    const cause = `${wait.cause} ${wait.blockedBy} ${last?.taskId} ${last?.cause} ${attempts} ${question?.number} ${sleepsUntil}`;
    if (cause === this.lastCause) return;
    this.lastCause = cause;
    // The explanation would repeat the question of a sub-task.
    if (subtaskQuestions.length > 0 && !question) return;
    if (question?.content) this.print(`Question: ${payloadText(question.content)}`);
    if (question?.schema) this.print(`The answer must match: ${schemaText(question.schema)}`);
    this.print(explainTask(info, wait, this.clock.now()));
    const hint = await suggestMailbox(this.hub, this.task.to);
    if (hint !== '') this.print(hint);
  }

  private print(text: string): void {
    this.screen.write(`${colorsOf(this.screen).dim(continued(text))}\n`);
  }
}
