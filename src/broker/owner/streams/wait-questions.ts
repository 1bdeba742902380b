import type { ShardState } from '../../../core/shard/state.ts';
import type { TaskWait } from '../../../core/shard/task-waits.ts';
import { HubError } from '../../../std/errors.ts';
import type { Question } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import { StorageWait } from '../offload/storage-wait.ts';
import type { TaskContents } from '../offload/task-contents.ts';
import { questionIn } from '../base/open-wait.ts';

const RETRY_MS = 1000;

/** Reads the questions of open waits. A question is in the event that has opened its wait, which may be sealed or offloaded. */
export class WaitQuestions {
  private readonly state: ShardState;
  private readonly contents: TaskContents;
  /** By slot and event number: the outcome of each read until it is fetched, or `undefined` during the read. */
  private readonly reads = new Map<number, Map<number, Question | HubError | undefined>>();

  constructor(state: ShardState, contents: TaskContents) {
    this.state = state;
    this.contents = contents;
  }

  /** @throws StorageWait while the question is being read; HubError `corrupt`, or `unavailable` with a retry delay. */
  of(slot: number, wait: TaskWait): Question {
    const stream = this.state.streams.get(slot);
    const isCommitted = stream !== undefined && stream.count >= wait.number;
    const question = isCommitted ? (questionIn(stream, wait) ?? this.read(slot, wait)) : undefined;
    if (question === undefined) throw new StorageWait('the question of the task is being read');
    if (!(question instanceof HubError)) return question;
    if (question.code === 'corrupt') throw question;
    throw new HubError('unavailable', question.message, { retryAfterMs: RETRY_MS });
  }

  /** Call when the slot is about to be freed. */
  clear(slot: number): void {
    if (this.reads.size > 0) this.reads.delete(slot);
  }

  /** Whether anything is left that {@link clear} removes. */
  has(slot: number): boolean {
    return this.reads.size > 0 && this.reads.has(slot);
  }

  private read(slot: number, wait: TaskWait): Question | HubError | undefined {
    const reads = this.reads.get(slot) ?? new Map<number, Question | HubError | undefined>();
    this.reads.set(slot, reads);
    if (!reads.has(wait.number)) {
      reads.set(wait.number, undefined);
      this.contents.loadEvents(slot, wait.number - 1, (error, loaded) => {
        const question = error ?? (loaded && questionIn(loaded, wait));
        reads.set(wait.number, question ?? new HubError('corrupt', 'the journal lacks an open question'));
      });
    }
    const outcome = reads.get(wait.number);
    if (outcome) reads.delete(wait.number);
    if (reads.size === 0) this.reads.delete(slot);
    return outcome;
  }
}
