import { fail } from 'node:assert';
import { REQUESTER_OR_MANAGER } from '../../core/answerers.ts';
import type { Idle, Suspension } from '../../wire/gen/agenthub/v1/session_pb.ts';
import type { WaitOpened } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import { WaitKind } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import { AnswerTimeout } from '../tasks/failures.ts';
import { Content } from '../values/content.ts';
import type { Reply, Script } from './script.ts';
import { quoted } from './script.ts';

/** The harness records these in place of a wait's own answerers, so that it can answer. */
export const SCRIPTED_ANSWERERS: readonly string[] = ['*', 'group:agenthub-harness'];

const LONGEST_SLEEP_MS = 3650 * 86_400_000;

/** The waits of one task: their replies, and the time that their sleeps have skipped. */
export class ScriptedWaits {
  /** The replies that are still to be sent, by the id of the wait; '' for `suspend`. */
  readonly unsent = new Map<string, Reply & { sinceMs: number }>();
  private readonly unanswered = new Map<
    string,
    { readonly question: Content; readonly hasTimeout: boolean }
  >();
  /** When each sleep ends at the broker. */
  private readonly sleeps = new Map<string, number>();
  /** For each wait, whether it ends without a suspension. */
  private readonly endsSoon = new Map<string, boolean>();
  private skippedMs = 0;
  private idle: Pick<Idle, 'waits' | 'subtasks'> = { waits: [], subtasks: [] };
  private readonly mailbox: string;
  private readonly script: Script | undefined;

  /** A task whose questions don't reach the root's caller has no script. */
  constructor(mailbox: string, script: Script | undefined) {
    this.mailbox = mailbox;
    this.script = script;
  }

  /** Changes the duration and the answerers of a wait before the broker gets it. @throws AssertionError */
  opening(wait: WaitOpened, nowMs: number): void {
    if (wait.kind === WaitKind.SLEEP) {
      // The broker wakes the earliest sleep. Without the skipped time, a polling loop would never reach its deadline.
      const durationMs = Math.min(Number(wait.durationMs) + this.skippedMs, LONGEST_SLEEP_MS);
      if (this.skippedMs > 0) wait.durationMs = BigInt(durationMs);
      this.sleeps.set(wait.id, nowMs + durationMs);
    } else if (wait.kind === WaitKind.ASK || wait.kind === WaitKind.RECEIVE) {
      this.assign(wait, nowMs);
      this.endsSoon.set(wait.id, this.unanswered.get(wait.id)?.hasTimeout ?? this.unsent.has(wait.id));
      // An answer must not race with a short timeout.
      if (this.unsent.has(wait.id)) wait.durationMs = undefined;
      else if (this.unanswered.get(wait.id)?.hasTimeout) wait.durationMs = 1n;
    }
    if (wait.answerers.length > 0) wait.answerers = [...SCRIPTED_ANSWERERS];
  }

  shortenSleep(wait: WaitOpened): void {
    if (wait.kind !== WaitKind.SLEEP) return;
    wait.durationMs = 1n;
    this.endsSoon.set(wait.id, true);
  }

  /** Makes the replies due, and returns whether one of the waits ends without a suspension. */
  keepsWorker(waitIds: readonly string[]): boolean {
    for (const reply of this.unsent.values()) reply.sinceMs = -Infinity;
    return waitIds.some((id) => this.endsSoon.get(id));
  }

  withdrawn(id: string): void {
    const reply = this.unsent.get(id);
    if (reply) this.script?.giveBack(reply);
    this.unsent.delete(id);
  }

  /** Removes the answerers, so that the harness can answer. @throws AssertionError if nothing could continue the task. */
  suspending(suspension: Suspension, nowMs: number): void {
    const { idle, question, admitsRequester } = suspension;
    const answerers = admitsRequester ? [...REQUESTER_OR_MANAGER] : suspension.answerers.splice(0);
    if (!idle) this.assign({ id: '', question, inputName: '', answerers }, nowMs);
    this.idle = idle ?? { waits: [''], subtasks: [] };
    const waits = this.idle.waits.map((id) => this.unanswered.get(id));
    if (waits[0] && this.idle.subtasks.length === 0 && waits.every((wait) => wait?.hasTimeout === false))
      fail(`${quoted(waits[0].question)} can't time out, because ${this.mailbox} sets no timeoutMs`);
  }

  /**
   * Skips to the end of the suspended task's earliest sleep, and returns whether to wake the task. A sleep that competes
   * with an input or a sub-task ends only as a last resort.
   */
  skipSleep(isLastResort: boolean, nowMs: number): boolean {
    const { waits, subtasks } = this.idle;
    const ends = waits.flatMap((id) => this.sleeps.get(id) ?? []);
    if (ends.length === 0 || (!isLastResort && ends.length < waits.length + subtasks.length)) return false;
    this.skippedMs = ends.length > 1 ? Math.max(0, Math.ceil(Math.min(...ends) - nowMs)) : 0;
    return true;
  }

  private assign(
    wait: Pick<WaitOpened, 'id' | 'question' | 'inputName' | 'durationMs' | 'answerers'>,
    nowMs: number,
  ): void {
    // A crash may have lost the write for which the reply was taken.
    if (this.unsent.has(wait.id) || this.unanswered.has(wait.id)) return;
    const reply = this.script?.next(this.mailbox, new Content(wait.question), wait.inputName, wait.answerers);
    if (reply === undefined) return;
    if (isTimeout(reply.value))
      this.unanswered.set(wait.id, { question: reply.question, hasTimeout: wait.durationMs !== undefined });
    else this.unsent.set(wait.id, { ...reply, sinceMs: nowMs });
  }
}

/** Whether a scripted value is `AnswerTimeout` or an instance, of any copy of the SDK. */
function isTimeout(value: unknown): boolean {
  return (typeof value === 'function' ? value.prototype : value) instanceof AnswerTimeout;
}
