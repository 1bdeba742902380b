import { create, toBinary } from '@bufbuild/protobuf';
import { toHubError } from '../../std/errors.ts';
import { asBuffer } from '../../wire/codec/bytes.ts';
import { ReadEventsRequestSchema } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { readEventsResponse } from '../../wire/native/streams/events-response.ts';
import type { EventCall } from '../connection/link.ts';
import { nextResponse } from '../connection/link.ts';
import { TaskProgress } from '../tasks/messages.ts';
import { SILENCE_MS } from './event-reader.ts';
import type { TaskRef } from '../tasks/task-address.ts';
import type { StreamDependencies } from '../session/stream-dependencies.ts';

/** How long no reader starts after a broker has refused one, in milliseconds. */
const DECLINED_MS = 60_000;

/** Lets the requests of a connection wait at the broker for the progress and the end of their tasks. */
export class ProgressReaders {
  private readonly deps: StreamDependencies;
  private declinedUntil = 0;

  constructor(deps: StreamDependencies) {
    this.deps = deps;
  }

  /**
   * Passes each new report to `onProgress`. Resolves when the task ends, the call fails or the signal is aborted, and at
   * once after a recent refusal. The caller finds out with a lookup whether the task has ended.
   */
  async read(
    task: TaskRef,
    onProgress: (progress: TaskProgress) => void,
    signal: AbortSignal,
  ): Promise<void> {
    const { session, clock, callMs } = this.deps;
    if (clock.elapsed() < this.declinedUntil) return;
    const request = create(ReadEventsRequestSchema, {
      mailbox: task.mailbox,
      taskId: task.id,
      progressOnly: true,
    });
    let call: EventCall | undefined;
    const cancel = (): void => call?.cancel();
    signal.addEventListener('abort', cancel);
    try {
      const link = await session.currentLink(callMs);
      if (signal.aborted) return;
      call = link.readEvents(asBuffer(toBinary(ReadEventsRequestSchema, request)));
      for (let response; (response = await nextResponse(call, clock, SILENCE_MS));) {
        const { progress } = readEventsResponse(response);
        if (progress?.updatedAtMs) onProgress(new TaskProgress(progress));
      }
      call = undefined;
    } catch (error) {
      const { code } = toHubError(error);
      if (code === 'permission' || code === 'exhausted') this.declinedUntil = clock.elapsed() + DECLINED_MS;
    } finally {
      cancel();
      signal.removeEventListener('abort', cancel);
    }
  }
}
