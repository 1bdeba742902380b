import type { Clock } from '../../../src/std/clock.ts';
import type {
  ClientFrame,
  Delivery,
  ServerFrame,
  Settlement,
  Write,
} from '../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { Lease, leaseBytes } from '../../../src/wire/native/frames/lease.ts';
import type { Interceptor, Link } from './session-proxy.ts';

/** How long an interrupted run goes on without a response, so that it does all that its SDK allows. */
const UNNOTICED_MS = 20;
/** No worker reaches this number. */
const OWN_BATCH = 2n ** 40n;

/** Changes messages as a faulty SDK or broker would. */
export interface Mutation {
  readonly delivery?: (delivery: Delivery, run: number) => void;
  readonly write?: (write: Write) => void;
  readonly settlement?: (settlement: Settlement) => void;
  /** The worker is told that a lost write was stored. */
  readonly acknowledgesLosses?: boolean;
}

/** Applies both mutations, in this order. */
export function combined(first: Mutation, second: Mutation): Mutation {
  const both = <Args extends unknown[]>(a?: (...args: Args) => void, b?: (...args: Args) => void) =>
    a && b ? (...args: Args): void => (a(...args), b(...args)) : (a ?? b);
  return {
    delivery: both(first.delivery, second.delivery),
    write: both(first.write, second.write),
    settlement: both(first.settlement, second.settlement),
    acknowledgesLosses: first.acknowledgesLosses ?? second.acknowledgesLosses,
  };
}

/** The messages between the workers of one task and the broker. A *point* is a write or a settlement, counted from 1. */
export interface Traffic {
  readonly isInterruptedAt: (point: number) => boolean;
  readonly mutation: Mutation;
  /** The paths of the effects so far, which a handler can look up outside its steps. */
  readonly done: Set<string>;
  /** Called when a run that was not interrupted fails its attempt. */
  readonly failed: (error: string) => void;
  readonly held: (reason: string) => void;
  /** The dead letters so far. Each counts as an attempt for the handler. */
  replays: number;
  runs: number;
  points: number;
  readonly crashedRuns: Set<number>;
}

/**
 * Interrupts single runs, while their worker continues with other tasks. As after a crash, the broker gets no further write
 * or settlement of the run, and the attempt fails. Each delivery gets the number of its run, and
 * the effects so far, as headers.
 */
export class Interrupter implements Interceptor {
  /** By the id of the task. */
  readonly tasks = new Map<string, Traffic>();
  private readonly leases = new Map<
    string,
    { readonly traffic: Traffic; readonly number: number; isLost: boolean }
  >();
  private readonly falselyAcknowledged = new Set<bigint>();
  private readonly clock: Clock;

  constructor(clock: Clock) {
    this.clock = clock;
  }

  fromBroker(frame: ServerFrame, link: Link): void {
    for (const delivery of frame.delivery) {
      const traffic = this.tasks.get(delivery.task?.id ?? '');
      if (!traffic) continue;
      delivery.task!.headers['run'] = String(++traffic.runs);
      delivery.task!.headers['done'] = ['-', ...traffic.done].join(' ');
      delivery.attempt += traffic.replays;
      (traffic.mutation.delivery ?? varyJournal)(delivery, traffic.runs);
      this.leases.set(delivery.lease.join(), { traffic, number: traffic.runs, isLost: false });
    }
    for (const ack of frame.writeAck) if (this.falselyAcknowledged.delete(ack.batch)) ack.refused = [];
    link.toWorker({ ...frame, settleAck: frame.settleAck.filter(({ batch }) => batch !== OWN_BATCH) });
  }

  fromWorker(frame: ClientFrame, link: Link): void {
    for (const settlement of frame.settle.flatMap(({ settlements }) => settlements)) {
      const { traffic, isLost } = this.pass(settlement, link) ?? {};
      traffic?.mutation.settlement?.(settlement);
      if (!isLost && settlement.verdict.case === 'failed') traffic?.failed(settlement.verdict.value.error);
      if (settlement.verdict.case === 'released' && settlement.verdict.value.held !== '')
        traffic?.held(settlement.verdict.value.held);
    }
    const delayed = frame.write.filter(({ batch, writes }) => {
      const runs = writes.map((write) => this.pass(write, link));
      runs.forEach((run, index) => run?.traffic.mutation.write?.(writes[index]!));
      const lost = runs.find((run) => run?.isLost);
      if (lost?.traffic.mutation.acknowledgesLosses) this.falselyAcknowledged.add(batch);
      return lost && !this.falselyAcknowledged.has(batch);
    });
    link.toBroker({ ...frame, write: frame.write.filter((batch) => !delayed.includes(batch)) });
    if (delayed.length > 0) this.clock.after(UNNOTICED_MS, () => link.toBroker({ write: delayed }));
  }

  /** A lost message stays in its batch, with a lease that the broker refuses. */
  private pass(message: Write | Settlement, link: Link) {
    const { lease } = message;
    const run = this.leases.get(lease.join());
    if (run && !run.isLost && run.traffic.isInterruptedAt(++run.traffic.points)) {
      run.isLost = true;
      run.traffic.crashedRuns.add(run.number);
      this.clock.after(UNNOTICED_MS, () => endAttempt(lease, link));
    }
    if (run?.isLost) message.lease = ofNoTask(lease);
    return run;
  }
}

/** Gives some runs the delivery of a long journal, or that of a postponed task. */
function varyJournal({ task }: Delivery, run: number): void {
  const journal = task?.continuation?.journal;
  if (!journal?.header) return;
  if (run % 3 > 0) journal.events = [];
  journal.mayKeepOutput ||= run % 2 === 0 && !journal.continuesAttempt;
}

function endAttempt(lease: Uint8Array, link: Link): void {
  const verdict = { case: 'failed', value: { error: 'interrupted', retryable: true } } as const;
  link.toWorker({ abort: [{ lease, reason: 'interrupted' }] });
  link.toBroker({ settle: [{ batch: OWN_BATCH, settlements: [{ lease, verdict }] }] });
}

function ofNoTask(bytes: Uint8Array): Uint8Array {
  const lease = new Lease();
  lease.read(bytes, 0, bytes.length);
  lease.tag = ~lease.tag >>> 0;
  return leaseBytes(lease);
}
