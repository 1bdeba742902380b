import { create, toBinary } from '@bufbuild/protobuf';
import { backoff } from '../../std/backoff.ts';
import { sleep } from '../../std/clock.ts';
import type { HubError } from '../../std/errors.ts';
import { toHubError } from '../../std/errors.ts';
import { asBuffer } from '../../wire/codec/bytes.ts';
import { ReadEventsRequestSchema } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { StreamEvent as WireEvent } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import { readEventsResponse } from '../../wire/native/streams/events-response.ts';
import { unlessAborted } from '../../std/timeout.ts';
import { nextResponse } from '../connection/link.ts';
import { isTransient } from '../tasks/failures.ts';
import type { EventCall, Link } from '../connection/link.ts';
import type { StreamEvent } from '../tasks/stream-event.ts';
import { progressEventOf, streamEventOf } from '../tasks/stream-event.ts';
import type { TaskRef } from '../tasks/task-address.ts';
import type { StreamDependencies } from '../session/stream-dependencies.ts';

/** A broker responds at least every 5 s. After this time without a response, the connection counts as lost. */
export const SILENCE_MS = 15_000;
const RETRY = { initialMs: 100, maxMs: 2_000 };
/** Failures in a row after which a warning is logged. Fewer are normal when a broker restarts. */
const WARNING_FAILURES = 5;

/** Reads the events of a task, response by response. After a transient error it resumes at its cursor. */
export class EventReader {
  private readonly task: TaskRef;
  private readonly deps: StreamDependencies;
  /** The number of the last event that was received. */
  cursor: number;
  /** Gets each event before its conversion, including the kinds that {@link next} skips. */
  onEvent: ((event: WireEvent, number: number) => void) | undefined;
  /** Whether {@link next} also gives progress reports. */
  withProgress = false;
  /** The time of the last report. Each new call begins with the latest report, which the reader may have already. */
  private progressAtMs = 0;
  private link: Link | undefined;
  private call: EventCall | undefined;
  private hasEnded = false;
  /** Failed calls since the last response. */
  private failures = 0;
  /** Whether the credentials were renewed since the last response. */
  private hasRenewed = false;
  private hasResponded = false;
  /** Ends the wait for a connection or a retry. */
  private readonly closed = new AbortController();

  constructor(task: TaskRef, after: number, deps: StreamDependencies) {
    this.task = task;
    this.cursor = after;
    this.deps = deps;
  }

  /**
   * Resolves with the events of the next response, which may be none; undefined after the last event or {@link close}.
   * The first response comes at once. Rejects with HubError if a retry can't help.
   */
  async next(): Promise<StreamEvent[] | undefined> {
    while (!this.hasEnded) {
      let response: Uint8Array | undefined;
      try {
        response = await nextResponse(this.call ?? (await this.start()), this.deps.clock, SILENCE_MS);
      } catch (error) {
        this.call = undefined;
        if (!this.hasEnded) await this.recover(toHubError(error));
        continue;
      }
      if (response !== undefined && !this.hasEnded) return this.eventsOf(response);
      this.hasEnded = true;
    }
    return undefined;
  }

  /** Stops the call. A pending {@link next} resolves with undefined. */
  close(): void {
    this.hasEnded = true;
    this.call?.cancel();
    this.closed.abort();
  }

  private async start(): Promise<EventCall> {
    const { session } = this.deps;
    this.link = await unlessAborted(session.currentLink(SILENCE_MS), this.closed.signal);
    this.closed.signal.throwIfAborted();
    const { mailbox, id: taskId } = this.task;
    const { cursor: after, withProgress } = this;
    const request = create(ReadEventsRequestSchema, { mailbox, taskId, after, withProgress });
    return (this.call = this.link.readEvents(asBuffer(toBinary(ReadEventsRequestSchema, request))));
  }

  private eventsOf(response: Uint8Array): StreamEvent[] {
    const { events, firstNumber, progress } = readEventsResponse(response);
    this.failures = 0;
    this.hasRenewed = false;
    this.hasResponded = true;
    const known: StreamEvent[] = [];
    for (let index = 0; index < events.length; index++) {
      this.cursor = firstNumber + index;
      this.onEvent?.(events[index]!, this.cursor);
      const event = streamEventOf(events[index]!, this.cursor, this.deps.session.transfers);
      if (event !== undefined) known.push(event);
    }
    if (known.at(-1)?.kind === 'end') {
      this.hasEnded = true;
      this.call?.finish();
      this.call = undefined;
    } else if (progress?.updatedAtMs && Number(progress.updatedAtMs) !== this.progressAtMs) {
      this.progressAtMs = Number(progress.updatedAtMs);
      known.push(progressEventOf(progress, this.cursor));
    }
    return known;
  }

  /** Waits until the next call may start. Throws the error if it is permanent. */
  private async recover(error: HubError): Promise<void> {
    const { session, clock, random, logger } = this.deps;
    if (session.ended !== undefined) throw session.ended;
    this.failures++;
    if (error.code === 'unauthenticated' && !this.hasRenewed && this.link !== undefined) {
      this.hasRenewed = true;
      return session.renewCredentials(this.link, error);
    }
    // A new reader beyond the limit is refused. One that has lost its broker waits for room at another.
    if (error.limit === 'limits.readers' ? !this.hasResponded : !isTransient(error)) throw error;
    if (this.failures === WARNING_FAILURES) {
      const { mailbox, id: task } = this.task;
      logger.warn(
        { mailbox, task, code: error.code },
        `can't read the events of a task now: ${error.message}`,
      );
    }
    await sleep(
      clock,
      error.retryAfterMs ?? backoff(this.failures, RETRY, random.float()),
      this.closed.signal,
    );
  }
}
