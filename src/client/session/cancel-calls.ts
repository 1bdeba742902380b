import { checkMailbox } from '../../core/mailbox-name.ts';
import { backoff } from '../../std/backoff.ts';
import type { Clock, Random, Timer } from '../../std/clock.ts';
import { HubError } from '../../std/errors.ts';
import { encodeFrame } from '../../wire/native/frames/client-frame.ts';
import type { CancelAnswer } from '../../wire/gen/agenthub/v1/session_pb.ts';
import { CancelOutcome } from '../../wire/gen/agenthub/v1/session_pb.ts';
import { errorOfRefusal } from '../../wire/native/status.ts';
import { isTemporary } from '../tasks/failures.ts';
import type { Cancellation } from '../tasks/messages.ts';
import { cancellationOf } from '../tasks/messages.ts';
import type { SendBuffer } from '../connection/send-buffer.ts';

const RETRY = { initialMs: 100, maxMs: 5_000 };

interface Call {
  readonly part: Buffer;
  /** Whether to try again after a temporary refusal. */
  readonly retriesRefusals: boolean;
  attempts: number;
  retry: Timer | undefined;
  readonly resolve: (outcome: Cancellation) => void;
  readonly reject: (error: HubError) => void;
}

/** Cancellations that wait for a response. They are sent again on each new connection. */
export class CancelCalls {
  private readonly sendBuffer: SendBuffer;
  private readonly clock: Clock;
  private readonly random: Random;
  private readonly calls = new Map<bigint, Call>();
  private last = 0n;

  constructor(sendBuffer: SendBuffer, clock: Clock, random: Random) {
    this.sendBuffer = sendBuffer;
    this.clock = clock;
    this.random = random;
  }

  /**
   * Cancels a task. With `retriesRefusals`, temporary refusals are retried until the broker responds.
   *
   * @throws HubError `invalid` if `mailbox` is not a mailbox, or the broker's refusal.
   */
  async cancel(
    mailbox: string,
    taskId: string,
    reason: string,
    retriesRefusals = false,
  ): Promise<Cancellation> {
    checkMailbox(mailbox, 'mailbox');
    if (this.sendBuffer.ended !== undefined) throw this.sendBuffer.ended;
    const call = ++this.last;
    const part = encodeFrame({ cancel: [{ call, mailbox, taskId, reason }] });
    return new Promise((resolve, reject) => {
      this.calls.set(call, { part, retriesRefusals, attempts: 0, retry: undefined, resolve, reject });
      this.sendBuffer.add(part);
    });
  }

  onResponse({ call, outcome, refusal }: CancelAnswer): void {
    const waiting = this.calls.get(call);
    if (waiting === undefined) return;
    waiting.retry?.cancel();
    const error = refusal && errorOfRefusal(refusal);
    if (error && waiting.retriesRefusals && isTemporary(error)) return this.scheduleRetry(waiting, error);
    this.calls.delete(call);
    if (outcome !== CancelOutcome.UNSPECIFIED) waiting.resolve(cancellationOf(outcome));
    else if (error) waiting.reject(error);
    else waiting.reject(new HubError('internal', 'the broker could not cancel the task; its log says why'));
  }

  onConnected(): void {
    for (const { part } of this.calls.values()) this.sendBuffer.add(part);
  }

  onSessionEnd(error: HubError): void {
    for (const { retry, reject } of this.calls.values()) {
      retry?.cancel();
      reject(error);
    }
    this.calls.clear();
  }

  private scheduleRetry(call: Call, { retryAfterMs = 0 }: HubError): void {
    const wait = Math.max(retryAfterMs, backoff(++call.attempts, RETRY, this.random.float()));
    call.retry = this.clock.after(wait, () => this.sendBuffer.add(call.part));
  }
}
