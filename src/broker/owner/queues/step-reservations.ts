import type { ShardState } from '../../../core/shard/state.ts';
import type { Clock, Timer } from '../../../std/clock.ts';
import type { Gate } from './gate.ts';
import type { Throttling } from './throttling.ts';

/** How long a call waits for a throttle, in milliseconds. */
const POLL_MS = 3000;
/** How long a step keeps its position without a call, in milliseconds. */
const ABANDON_MS = 5000;

/** A step in the line of a gate. */
interface WaitingStep {
  /** Answers the current call, if there is one. */
  respond: ((isReserved: boolean) => void) | undefined;
  timer: Timer | undefined;
}

/** Options of {@link StepReservations}. */
export interface StepReservationsOptions {
  readonly state: ShardState;
  readonly throttling: Throttling;
  /** Dispatches the mailbox. */
  readonly poll: (mailbox: number) => void;
  readonly clock: Clock;
}

/** Holds the calls of steps that wait for the throttles of their mailboxes, as long polls. */
export class StepReservations {
  private readonly options: StepReservationsOptions;
  /** By slot and step. */
  private readonly waiting = new Map<string, WaitingStep>();

  constructor(options: StepReservationsOptions) {
    this.options = options;
  }

  /**
   * Reserves the estimate of a step of a held task. `done` gets false after a few seconds, or when the lease ends.
   *
   * @throws HubError `exhausted` if the task has too many steps with estimates.
   */
  reserve(slot: number, step: string, cost: number, done: (isReserved: boolean) => void): void {
    const { state, throttling, poll, clock } = this.options;
    const mailbox = state.tasks.mailbox[slot]!;
    const gate = throttling.gate(mailbox);
    const key = `${slot} ${step}`;
    const waiting = this.waiting.get(key) ?? { respond: undefined, timer: undefined };
    if (!gate || gate.reserve(slot, step, cost, (isReserved) => this.left(key, isReserved)))
      return done(true);
    this.respond(waiting, false);
    this.waiting.set(key, waiting);
    waiting.respond = done;
    waiting.timer = clock.after(POLL_MS, () => {
      this.respond(waiting, false);
      waiting.timer = clock.after(ABANDON_MS, () => this.abandon(gate, mailbox, slot, step));
    });
    gate.serveLine();
    // What the task has given up may have been enough for the whole line.
    poll(mailbox);
  }

  private abandon(gate: Gate, mailbox: number, slot: number, step: string): void {
    gate.endSteps(slot, [step]);
    this.options.poll(mailbox);
  }

  private left(key: string, isReserved: boolean): void {
    this.respond(this.waiting.get(key)!, isReserved);
    this.waiting.delete(key);
  }

  private respond(waiting: WaitingStep, isReserved: boolean): void {
    const { respond, timer } = waiting;
    timer?.cancel();
    waiting.respond = undefined;
    // Deferred, because the gate may be in the middle of a change.
    if (respond) this.options.clock.soon(() => respond(isReserved));
  }
}
