import type { Hub, TaskProgress } from '../../client/index.ts';
import { TaskInfo } from '../../client/queries/task-query.ts';
import type { Clock, Timer } from '../../std/clock.ts';
import { suggestMailbox } from '../../client/connection/mailbox-hints.ts';
import type { Screen } from '../../std/terminal.ts';
import { colorsOf, printable } from '../../std/terminal.ts';
import { Broker } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { Cli } from '../cli.ts';
import { explainTask } from '../commands/task/why.ts';
import { payloadText } from './views.ts';

/** Long enough that most tasks finish before the first poll. */
const POLL_MS = 2_000;
/** For a task that waits for a tree, each poll makes the broker search that tree. */
const TREE_POLL_MS = 15_000;

/** Shows the progress of a task, and what it is waiting for, while the user waits for its result. */
export class WaitReporter implements Disposable {
  private readonly hub: Hub;
  private readonly task: { readonly to: string; readonly id: string };
  private readonly clock: Clock;
  private readonly screen: Screen;
  private timer: Timer;
  private lastCause = '';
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
    let pauseMs = POLL_MS;
    try {
      const { task, wait } = await this.hub.call(Broker.method.getTask, { taskId, mailbox, explain: true });
      const last = wait?.chain.at(-1);
      if (last) pauseMs = TREE_POLL_MS;
      const cause = `${wait?.cause} ${wait?.blockedBy} ${last?.taskId} ${last?.cause} ${task?.attempts} ${task?.questionNumber}`;
      if (task && wait && cause !== this.lastCause && !this.closed) {
        this.lastCause = cause;
        const info = new TaskInfo(task);
        if (info.question?.content) this.print(`Question: ${payloadText(info.question.content)}`);
        this.print(explainTask(info, wait, this.clock.now()));
        const hint = await suggestMailbox(this.hub, mailbox);
        if (hint !== '') this.print(hint);
      }
    } catch {
      // The task may not be published yet, or the broker can't be reached; the request itself reports errors.
    }
    if (!this.closed) this.timer = this.clock.after(pauseMs, () => void this.poll());
  }

  private print(text: string): void {
    this.screen.write(`${colorsOf(this.screen).dim(printable(text))}\n`);
  }
}
