import { expect } from '@jest/globals';
import type { Hub, TaskRef, TaskStream } from '../../../src/client/index.ts';
import { HubError } from '../../../src/client/index.ts';
import { whenAvailable } from '../../release/polling.ts';
import type { Holds, Point, Report, StepName } from './protocol.ts';
import { STEPS } from './protocol.ts';

/** The clients of a {@link Ticket}. */
export interface Readers {
  readonly current: Hub;
  /** Has the SDK of a release, which knows no steps. */
  readonly released: Hub;
}

/** The rounds of a test. */
export interface Rounds {
  readonly current: () => number;
  /** Resolves when the fault that ends the current round is over. */
  readonly next: () => Promise<unknown>;
}

/** A task of the agent, with a reader of each SDK. The current reader approves the refund, and wakes the task. */
export class Ticket {
  readonly task: TaskRef;
  readonly holds: Holds;
  /** The amount of each question. */
  private readonly approved: number[] = [];
  private readonly rounds: Rounds;
  private streams: readonly TaskStream[] = [];
  private result = '';
  /** The round in which the reader holds the task. */
  private heldIn: number | undefined;

  constructor(task: TaskRef, holds: Holds, rounds: Rounds) {
    this.task = task;
    this.holds = holds;
    this.rounds = rounds;
  }

  /** Publishes the task, and resolves when both readers have its end. */
  async run({ current, released }: Readers): Promise<void> {
    const { mailbox: to, id } = this.task;
    await current.publish({ to, id, payload: this.holds, retain: true });
    const [stream, releasedStream] = (this.streams = [current.events(this.task), released.events(this.task)]);
    await Promise.all([this.serve(current, stream), Array.fromAsync(releasedStream)]);
  }

  /** Whether the task is at its point of the current round, and the readers have the output up to that point. */
  isHeld(reports: readonly Report[]): boolean {
    const round = this.rounds.current();
    const held = reports.findLast((report) => report.kind === 'held' && report.round === round);
    if (held?.kind !== 'held') return this.heldIn === round;
    return this.streams.every(({ text }) => text.startsWith(held.text));
  }

  /** Checks the promises of steps against the reports about the ended task. */
  expectPromisesKept(reports: readonly Report[]): void {
    const resultsOf = (step: StepName): string[] =>
      unique(reports.flatMap((one) => (one.kind === 'finished' && one.step === step ? [one.result] : [])));
    const [plan, order, decision, , answer] = STEPS.map((step) => resultsOf(step)[0]);
    const text = `Hello\n${plan}Order ${order}\n${decision}Approved\nRefunded\nAwake\n${answer}`;
    const cents = Number(decision?.split(' ')[1]);
    const refunds = reports.filter((report) => report.kind === 'refunded');
    expect({
      holds: this.holds,
      runAfterTheyFinished: STEPS.filter((step) => ranAfterItFinished(step, reports)),
      withSeveralResults: STEPS.filter((step) => resultsOf(step).length > 1),
      approved: this.approved,
      refunded: unique(refunds.map((refund) => refund.cents)),
      refundKeys: unique(refunds.map(({ key }) => key)).length,
      texts: this.streams.map((stream) => stream.text),
      result: this.result,
    }).toEqual({
      holds: this.holds,
      runAfterTheyFinished: [],
      withSeveralResults: [],
      approved: [cents],
      refunded: [cents],
      refundKeys: 1,
      texts: [text, text],
      result: text,
    });
  }

  private async serve(hub: Hub, stream: TaskStream): Promise<void> {
    for await (const event of stream) {
      if (event.kind === 'question') {
        await this.reach('asked');
        this.approved.push((event.content.json() as { cents: number }).cents);
        await hub.answer(this.task, true, { question: event.number });
      } else if (event.kind === 'wait' && !event.woken && Object.values(this.holds).includes('asleep')) {
        await this.reach('asleep');
        await whenAvailable(() => hub.wake(this.task)).catch(unlessAwake);
      } else if (event.kind === 'end') {
        expect({ holds: this.holds, error: event.result.error }).toEqual({ holds: this.holds, error: '' });
        this.result = event.result.text();
      }
    }
  }

  private async reach(point: Point): Promise<void> {
    const round = this.rounds.current();
    if (this.holds[round] !== point) return;
    this.heldIn = round;
    await this.rounds.next();
  }
}

/** A repeated call finds the task awake if the first one has taken effect. */
function unlessAwake(error: unknown): void {
  if (!(error instanceof HubError && error.code === 'precondition')) throw error;
}

function ranAfterItFinished(step: StepName, reports: readonly Report[]): boolean {
  const finished = reports.findIndex((report) => report.kind === 'finished' && report.step === step);
  return reports.findLastIndex((report) => report.kind === 'began' && report.step === step) > finished;
}

function unique<T>(values: readonly T[]): T[] {
  return [...new Set(values)];
}
