import { grown } from '../../std/collections/typed-array.ts';

/** Totals of a {@link Ledger}. All except `accepted` and `ended` should be 0. */
export interface LedgerTotals {
  readonly accepted: number;
  /** Tasks whose result the publisher got, or, without results, that were delivered. */
  readonly ended: number;
  /** Accepted tasks that have not ended. */
  readonly lost: number;
  /** Tasks that the broker has refused. */
  readonly refused: number;
  /** Tasks whose publish was neither acknowledged nor refused. */
  readonly undecided: number;
  /** Deliveries beyond the first of a task. */
  readonly redelivered: number;
  /** Results beyond the first of a task. */
  readonly doubled: number;
  /** Results that are not the agent's answer, or that have reached another requester. */
  readonly wrong: number;
  /** First deliveries that came after that of a later task from the same publisher to the same agent. */
  readonly disordered: number;
}

const ACCEPTED = 1;
const REFUSED = 2;
const UNDECIDED = 4;
const DELIVERED = 8;
const COMPLETED = 16;

/** Records what has happened to each task, in one byte per task. The tasks of a publisher are numbered from 0. */
export class Ledger {
  private readonly pages: Uint8Array[];
  /** The latest task that each agent has received from each publisher, plus 1. */
  private readonly newest: Int32Array;
  private readonly agents: number;
  private readonly priorities: number;
  /** The mark that means that a task has ended. */
  private readonly end: number;
  private readonly counts = {
    accepted: 0,
    refused: 0,
    undecided: 0,
    redelivered: 0,
    doubled: 0,
    wrong: 0,
    disordered: 0,
  };
  /** Number of tasks that have ended or were not accepted. */
  private settled = 0;
  private sent = 0;
  /** Number of tasks that have ended. */
  ended = 0;

  /**
   * @param results whether publishers get results; otherwise a task ends with its delivery
   * @param priorities number of priorities that tasks take in turn; order is checked within each
   */
  constructor(publishers: number, agents: number, results: boolean, priorities = 1) {
    this.pages = Array.from({ length: publishers }, () => new Uint8Array(1024));
    this.newest = new Int32Array(publishers * agents * priorities);
    this.priorities = priorities;
    this.agents = agents;
    this.end = results ? COMPLETED : DELIVERED;
  }

  get accepted(): number {
    return this.counts.accepted;
  }

  /** Number of tasks in flight. */
  get inFlight(): number {
    return this.sent - this.settled;
  }

  /** Called when a publisher sends tasks. */
  send(tasks: number): void {
    this.sent += tasks;
  }

  /** Called when the broker has accepted a task. */
  accept(publisher: number, task: number): void {
    this.counts.accepted++;
    this.mark(publisher, task, ACCEPTED);
  }

  /** Called when the broker has refused a task. */
  refuse(publisher: number, task: number): void {
    this.counts.refused++;
    this.mark(publisher, task, REFUSED);
  }

  /** Called when a publish has no response, so the task may or may not have been accepted. */
  markUndecided(publisher: number, task: number): void {
    this.counts.undecided++;
    this.mark(publisher, task, UNDECIDED);
  }

  /** Called when an agent has received a task. */
  deliver(publisher: number, task: number, agent: number): void {
    if (this.mark(publisher, task, DELIVERED) & DELIVERED) {
      this.counts.redelivered++;
      return;
    }
    const stream = (publisher * this.agents + agent) * this.priorities + (task % this.priorities);
    if (task < this.newest[stream]!) this.counts.disordered++;
    else this.newest[stream] = task + 1;
  }

  /** Called when the publisher has received a result. */
  complete(publisher: number, task: number): void {
    if (this.mark(publisher, task, COMPLETED) & COMPLETED) this.counts.doubled++;
  }

  /** Called for a wrong result. Its task is unknown, so the task is no longer awaited and counts as lost. */
  markWrong(): void {
    this.counts.wrong++;
    this.settled++;
  }

  /** Totals over all tasks. */
  totals(): LedgerTotals {
    let lost = 0;
    for (const page of this.pages) {
      for (const marks of page) if ((marks & (ACCEPTED | this.end)) === ACCEPTED) lost++;
    }
    return { ...this.counts, ended: this.ended, lost };
  }

  /** Sets a mark, and returns the previous marks. */
  private mark(publisher: number, task: number, mark: number): number {
    let page = this.pages[publisher]!;
    if (task >= page.length) page = this.pages[publisher] = grown(page, Math.max(task + 1, page.length * 2));
    const before = page[task]!;
    page[task] = before | mark;
    const settledMask = this.end | REFUSED | UNDECIDED;
    if (mark & settledMask && !(before & settledMask)) this.settled++;
    if (mark & this.end && !(before & mark)) this.ended++;
    return before;
  }
}
