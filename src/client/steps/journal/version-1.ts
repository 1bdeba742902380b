/** Reads the waits of replay version 1, which has stored no `waitOpened` and `waitEnded` events. Pure. */
import type { MessageInitShape } from '@bufbuild/protobuf';
import { create } from '@bufbuild/protobuf';
import type {
  Question,
  StreamEvent,
  Wait,
  WaitEndedSchema,
  WaitOpenedSchema,
} from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import { StreamEventSchema, WaitEnd, WaitKind } from '../../../wire/gen/agenthub/v1/stream_pb.ts';

const NO_EVENTS: readonly StreamEvent[] = [];

/** Converts the events of one journal, in their order. A journal of replay version 3 has both kinds of waits. */
export class Version1Reader {
  /** The ids of the waits whose latest record has version 1. */
  readonly waitIds = new Set<string>();
  /** The event numbers of the questions and waits of version 1. Each of them has suspended the task. */
  readonly suspensions = new Set<number>();
  private readonly openedIds = new Set<string>();
  private question: Question | undefined;

  /** Returns the `waitOpened` and the `waitEnded` that the event stands for, if any. Both have its number. */
  read({ event }: StreamEvent, number: number): readonly StreamEvent[] {
    const { question } = this;
    if (event.case === 'waitOpened') {
      this.openedIds.add(event.value.id);
      this.waitIds.delete(event.value.id);
    } else if (event.case === 'question') {
      this.question = event.value.step !== '' && event.value.openedNumber === 0 ? event.value : undefined;
      if (this.question === undefined) return NO_EVENTS;
      this.suspensions.add(number);
      // The broker has no open wait for the question, so a run that finds no answer must ask again.
      return this.asked(event.value, { end: WaitEnd.WITHDRAWN });
    } else if (event.case === 'input' && question !== undefined) {
      const { atMs, timedOut } = event.value;
      this.question = undefined;
      return this.asked(question, { atMs, ...endWith(timedOut ? 0 : number) });
    } else if (event.case === 'wait' && !event.value.woken && !this.openedIds.has(event.value.step)) {
      this.suspensions.add(number);
      return this.waited(event.value);
    }
    return NO_EVENTS;
  }

  private asked(
    { step: id, content, schema, inputName, answerers, atMs }: Question,
    ended: Ended,
  ): StreamEvent[] {
    const kind = inputName === '' ? WaitKind.ASK : WaitKind.RECEIVE;
    return this.eventsOf({ id, kind, question: content, schema, inputName, answerers, atMs }, ended);
  }

  /** A sleep has ended before the next delivery. */
  private waited({ step: id, inputName, inputNumber, atMs, untilMs }: Wait): StreamEvent[] {
    const terms =
      inputNumber > 0
        ? { kind: WaitKind.RECEIVE, inputName }
        : { kind: WaitKind.SLEEP, durationMs: untilMs - atMs };
    return this.eventsOf({ id, atMs, ...terms }, { atMs: untilMs, ...endWith(inputNumber) });
  }

  private eventsOf(opened: Opened & { readonly id: string }, ended: Ended): StreamEvent[] {
    this.waitIds.add(opened.id);
    return [
      create(StreamEventSchema, { event: { case: 'waitOpened', value: opened } }),
      create(StreamEventSchema, { event: { case: 'waitEnded', value: { ...ended, id: opened.id } } }),
    ];
  }
}

type Opened = Omit<MessageInitShape<typeof WaitOpenedSchema>, '$typeName' | '$unknown'>;
type Ended = Omit<MessageInitShape<typeof WaitEndedSchema>, '$typeName' | '$unknown'>;

/** @param inputNumber 0 if the time of the wait has passed */
function endWith(inputNumber: number): Ended {
  return inputNumber > 0 ? { end: WaitEnd.INPUT, inputNumbers: [inputNumber] } : { end: WaitEnd.ELAPSED };
}
