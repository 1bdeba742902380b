import { EventKind } from '../../../core/shard/event-kinds.ts';
import type { TaskStream } from '../../../core/shard/task-streams.ts';
import { HubError } from '../../../std/errors.ts';
import { WaitKind } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import type { Content } from '../../../wire/gen/agenthub/v1/task_pb.ts';
import { decodeEvents, scanKinds } from '../../../wire/native/streams/stream-events.ts';

const MAX_QUOTED_CHARS = 200;
const KINDS: readonly number[] = [EventKind.question, EventKind.waitOpened, EventKind.subtaskQuestion];

/**
 * The questions in the events of a task, for an answer that names none. Its sender may have seen any of them, so the answer
 * counts only if there is just one. Pure.
 */
export class AskedQuestions {
  /** The number of the last event that was read. */
  count = 0;
  /** The quoted text of each question, by the number of its first event. */
  private readonly texts = new Map<number, string>();
  private isDamaged = false;

  /** Reads the events after {@link count}. */
  read(stream: TaskStream): void {
    const found: number[] = [];
    scanKinds(stream.slice(this.count), (kind) => {
      this.count++;
      if (KINDS.includes(kind)) found.push(this.count);
    });
    for (const number of found) this.add(stream, number);
  }

  /** Passes over damaged events, which may have had a question. */
  skipTo(count: number): void {
    this.count = count;
    this.isDamaged = true;
  }

  /**
   * @param first the number of the first event of the question that would get the answer
   * @param shown its number for readers
   * @throws HubError `precondition` if the task has had another question.
   */
  requireOnly(first: number, shown: number): void {
    if (!this.isDamaged && this.texts.keys().every((number) => number === first)) return;
    const open = `the open question has the number ${shown}${this.texts.get(first) ?? ''}`;
    const message = `the task has had another question, so the answer must name its question; ${open}`;
    throw new HubError('precondition', message, { field: 'question_number' });
  }

  private add(stream: TaskStream, number: number): void {
    const { event } = decodeEvents(stream.slice(number - 1, number))[0]!;
    if (event.case === 'question')
      this.texts.set(event.value.openedNumber || number, quoted(event.value.content));
    else if (event.case === 'subtaskQuestion') this.texts.set(number, quoted(event.value.question?.content));
    // The task's view and its steps have such a question before its `question` event.
    else if (event.case === 'waitOpened' && event.value.kind === WaitKind.ASK)
      this.texts.set(number, quoted(event.value.question));
  }
}

function quoted(content: Content | undefined): string {
  const { value } = content ?? {};
  if (value?.case !== 'text' && value?.case !== 'json') return '';
  const rest = value.value.length > MAX_QUOTED_CHARS ? '...' : '';
  return `: ${JSON.stringify(value.value.slice(0, MAX_QUOTED_CHARS) + rest)}`;
}
