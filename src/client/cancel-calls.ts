import { checkMailbox } from '../core/mailbox-name.ts';
import { backoff } from '../std/backoff.ts';
import type { Clock, Random, Timer } from '../std/clock.ts';
import { HubError } from '../std/errors.ts';
import { encodeFrame } from '../wire/native/client-frame.ts';
import type { CancelAnswer } from '../wire/gen/agenthub/v1/session_pb.ts';
import { CancelOutcome } from '../wire/gen/agenthub/v1/session_pb.ts';
import { errorOfRefusal } from '../wire/native/status.ts';
import { mayPass } from './failures.ts';
import type { Cancellation } from './messages.ts';
import { cancellationOf } from './messages.ts';
import type { SendBuffer } from './send-buffer.ts';

const RETRY = { initialMs: 100, maxMs: 5_000 };

interface Call {
  readonly part: Buffer;
  /** Whether to try again after a temporary refusal. */
  readonly insist: boolean;
  attempts: number;
  retry: Timer | undefined;
  readonly resolve: (outcome: Cancellation) => void;
  readonly reject: (error: HubError) => void;
}

/** Cancellations that wait for an answer. They are sent again on each new connection. */
export class CancelCalls {
  private readonly outbox: SendBuffer;
  private readonly clock: Clock;
  private readonly random: Random;
  private readonly calls = new Map<bigint, Call>();
  private last = 0n;

  constructor(outbox: SendBuffer, clock: Clock, random: Random) {
    this.outbox = outbox;
    this.clock = clock;
    this.random = random;
  }

  /**
   * Cancels a task. With `retriesRefusals`, temporary refusals are retried until the broker answers.
   *
   * @throws HubError `invalid` if `mailbox` is not a mailbox, or the broker's refusal.
   */
  async cancel(mailbox: string, taskId: string, reason: string, insist = false): Promise<Cancellation> {
    checkMailbox(mailbox, 'mailbox');
    if (this.outbox.ended !== undefined) throw this.outbox.ended;
    const call = ++this.last;
    const part = encodeFrame({ cancel: [{ call, mailbox, taskId, reason }] });
    return new Promise((resolve, reject) => {
      this.calls.set(call, { part, insist, attempts: 0, retry: undefined, resolve, reject });
      this.outbox.say(part);
    });
  }

  answered({ call, outcome, refusal }: CancelAnswer): void {
    const waiting = this.calls.get(call);
    if (waiting === undefined) return;
    waiting.retry?.cancel();
    const error = refusal && errorOfRefusal(refusal);
    if (error && waiting.insist && mayPass(error)) return this.again(waiting, error);
    this.calls.delete(call);
    if (outcome !== CancelOutcome.UNSPECIFIED) waiting.resolve(cancellationOf(outcome));
    else if (error) waiting.reject(error);
    else waiting.reject(new HubError('internal', 'the broker could not cancel the task; its log says why'));
  }

  welcomed(): void {
    for (const { part } of this.calls.values()) this.outbox.say(part);
  }

  over(error: HubError): void {
    for (const { retry, reject } of this.calls.values()) {
      retry?.cancel();
      reject(error);
    }
    this.calls.clear();
  }

  private again(call: Call, { retryAfterMs = 0 }: HubError): void {
    const wait = Math.max(retryAfterMs, backoff(++call.attempts, RETRY, this.random.float()));
    call.retry = this.clock.after(wait, () => this.outbox.say(call.part));
  }
}
