import type { ShardState } from '../../../core/shard/state.ts';
import type { Clock, Timer } from '../../../std/clock.ts';
import type { Gate } from './gate.ts';
import type { Throttling } from './throttling.ts';

/** How long a call waits for a throttle, in milliseconds. */
const POLL_MS = 3000;
/** The same for the first call of a step with limits per key, whose slot other keys may need. */
const FIRST_KEY_POLL_MS = 100;
/** How long a step keeps its position without a call, in milliseconds. */
const ABANDON_MS = 5000;

/** See `ReserveCostResponse`. */
export interface ReservationAnswer {
  readonly reserved: boolean;
  readonly waitsForKey?: boolean;
}

/** A step in the line of a gate. */
interface WaitingStep {
  /** Answers the current call, if there is one. */
  respond: ((answer: ReservationAnswer) => void) | undefined;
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
   * Reserves the estimate of a step of a held task. `done` is also called after a few seconds, or when the lease ends.
   *
   * @throws HubError `exhausted` if the task has too many steps with estimates.
   */
  reserve(slot: number, step: string, cost: number, done: (answer: ReservationAnswer) => void): void {
    const { state, throttling, poll, clock } = this.options;
    const mailbox = state.tasks.mailbox[slot]!;
    const gate = throttling.gate(mailbox);
    const key = `${slot} ${step}`;
    const waiting = this.waiting.get(key) ?? { respond: undefined, timer: undefined };
    if (!gate || gate.reserve(slot, step, cost, (isReserved) => this.left(key, isReserved)))
      return done({ reserved: true });
    const pollMs = gate.keys.of(slot) && !this.waiting.has(key) ? FIRST_KEY_POLL_MS : POLL_MS;
    this.respond(waiting, { reserved: false });
    this.waiting.set(key, waiting);
    waiting.respond = done;
    waiting.timer = clock.after(pollMs, () => {
      this.respond(waiting, { reserved: false, waitsForKey: gate.keys.of(slot)?.hasClaims === true });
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

  private left(key: string, reserved: boolean): void {
    this.respond(this.waiting.get(key)!, { reserved });
    this.waiting.delete(key);
  }

  private respond(waiting: WaitingStep, answer: ReservationAnswer): void {
    const { respond, timer } = waiting;
    timer?.cancel();
    waiting.respond = undefined;
    // Deferred, because the gate may be in the middle of a change.
    if (respond) this.options.clock.soon(() => respond(answer));
  }
}
