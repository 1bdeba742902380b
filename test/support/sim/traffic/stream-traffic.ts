import { create } from '@bufbuild/protobuf';
import type { Broker } from '../../../../src/broker/broker.ts';
import type { EventsRead } from '../../../../src/broker/tasks/live-events.ts';
import type { Done } from '../../../../src/std/done.ts';
import type { SendInputResponse } from '../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { SendInputRequestSchema } from '../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import type { StreamEvent } from '../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import type { EventPage } from '../../../../src/wire/native/streams/event-page.ts';
import { eventText, textContent } from '../../clients/event-text.ts';
import type { StreamEnvironment } from './stream-environment.ts';
import { SimRecordStore } from '../fakes/record-store.ts';
import { isDeadLetterEnd, StreamHistory } from '../checkers/stream-history.ts';
import type { Traffic } from './traffic.ts';
import { UnaryCalls } from './unary-calls.ts';

/** Publishes streaming tasks, reads their events and answers their questions. Each call goes to a random broker. */
export class StreamTraffic {
  /** By task id. */
  readonly streams = new Map<string, StreamHistory>();
  readonly store: SimRecordStore;
  /** The limits for all brokers. */
  readonly limits: { readonly shardStreamBytes: number };
  /** Whether a shard may be too full for events. */
  private readonly mayExceedQuota: boolean;
  private readonly world: StreamEnvironment;
  private readonly traffic: Traffic;
  private readonly calls: UnaryCalls;
  /** Streams whose last read has not finished. */
  private readonly unchecked = new Set<StreamHistory>();
  private closing = false;

  /**
   * @param slowdown how many times slower everything is than in the single-broker simulation
   * @param hasSmallLog whether the log's limit lowers the quota for events
   */
  constructor(world: StreamEnvironment, traffic: Traffic, slowdown: number, hasSmallLog: boolean) {
    this.world = world;
    this.traffic = traffic;
    this.calls = new UnaryCalls(world, slowdown);
    this.store = new SimRecordStore(world.random, (1 + world.random.below(5)) * slowdown);
    this.limits = { shardStreamBytes: world.random.chance(0.15) ? 4096 : Infinity };
    this.mayExceedQuota = hasSmallLog || this.limits.shardStreamBytes < Infinity;
    this.calls.repeat(8, () => this.publish());
    this.calls.repeat(100, () => (this.store.failureRate = [0, 0, 0.3, 1][world.random.below(4)]!));
  }

  /** Call when the faults stop. */
  heal(): void {
    this.store.failureRate = 0;
  }

  /**
   * Call when all tasks have ended. Reads each stream once more from the start, and checks it. The result says whether all
   * checks have passed, and the running brokers have answered every call.
   */
  close(): () => boolean {
    this.closing = true;
    for (const stream of this.streams.values()) {
      const events: StreamEvent[] = [];
      this.unchecked.add(stream);
      this.follow(stream, 0, (page) => {
        events.push(...(page?.events ?? []));
        if (page && !page.isLast) return;
        stream.close(events);
        this.unchecked.delete(stream);
      });
    }
    return () => this.unchecked.size === 0 && this.calls.areAnswered;
  }

  private publish(): void {
    const { random, ledger } = this.world;
    const task = this.traffic.generateStreamingTask();
    ledger.publishing(task.fields, task.nonce);
    const stream = new StreamHistory(ledger.history(task.nonce), this.mayExceedQuota);
    this.streams.set(task.fields.id, stream);
    this.world.publish([task]);
    this.attend(stream, 0);
    for (let observers = random.below(3); observers > 0; observers--)
      this.calls.later(200, () => this.follow(stream, 0, () => {}));
  }

  /** Answers all questions of a task, also those after the replay of its dead letter. */
  private attend(stream: StreamHistory, cursor: number): void {
    this.follow(stream, cursor, (page) => {
      const last = page?.events.at(-1);
      const number = page ? page.firstNumber + page.count - 1 : 0;
      if (last?.event.case === 'question') {
        this.calls.later(60, () => this.answer(stream, number, 'first'));
        if (this.world.random.chance(0.3)) this.calls.later(60, () => this.answer(stream, number, 'second'));
      } else if (!page) this.attendIf(() => stream.task.deliveries > 0, stream, cursor);
      else if (last && isDeadLetterEnd(last))
        this.attendIf(() => stream.task.redrives > 0, stream, number - 1);
    });
  }

  /** Attends to the task again as soon as it may ask more questions. */
  private attendIf(mayAsk: () => boolean, stream: StreamHistory, cursor: number): void {
    this.calls.later(100, () => {
      if (this.closing) return;
      if (mayAsk()) this.attend(stream, cursor);
      else this.attendIf(mayAsk, stream, cursor);
    });
  }

  /**
   * Reads pages from `cursor` to the end, through all errors. `received` gets `undefined` if the task is unknown. As in
   * the API, the first call of a connection does not `wait`.
   */
  private follow(
    stream: StreamHistory,
    cursor: number,
    received: (page: EventPage | undefined) => void,
    wait = false,
    place?: EventsRead['place'],
  ): void {
    const { to, id } = stream.task.fields;
    const mustExist = stream.hasEvents;
    const read = (broker: Broker, done: Done<EventsRead | undefined>): void =>
      broker.events.read({ mailbox: to, id }, { after: cursor, wait, place }, done);
    this.calls.call(read, (error, response) => {
      if (error) {
        if (error.code !== 'unavailable') throw stream.violation(`a reader fails: ${error.message}`);
        return this.calls.later(20, () => this.follow(stream, cursor, received));
      }
      if (!response) {
        if (mustExist) throw stream.violation(`a reader after ${cursor} does not find the task`);
        return received(undefined);
      }
      const { page } = response;
      this.checkPage(stream, cursor, page);
      received(page);
      if (!page.isLast)
        this.calls.later(10, () => this.follow(stream, cursor + page.count, received, true, response.place));
    });
  }

  private checkPage(stream: StreamHistory, cursor: number, { firstNumber, count, events }: EventPage): void {
    if (count === 0) return;
    this.world.trace(
      () => `reader of ${stream.task.id} ← ${firstNumber}: ${events.map(eventText).join(', ')}`,
    );
    if (firstNumber !== cursor + 1 || count !== events.length)
      throw stream.violation(
        `a reader after ${cursor} gets ${events.length} of ${count} events from ${firstNumber}`,
      );
    events.forEach((event, index) => stream.read(firstNumber + index, event));
  }

  /** Sends an input until a broker accepts or refuses it, and sometimes again after that. */
  private answer(stream: StreamHistory, questionNumber: number, who: string, wasAccepted = false): void {
    const { to: mailbox, id: taskId } = stream.task.fields;
    const inputId = `${who}-${questionNumber}`;
    const content = textContent(inputId);
    const request = create(SendInputRequestSchema, { mailbox, taskId, inputId, content, questionNumber });
    const send = (broker: Broker, done: Done<SendInputResponse>): void => broker.inputs.send(request, done);
    this.calls.call(send, (error, response) => {
      this.world.trace(() => `input ${inputId} of ${taskId}: ${error?.message ?? response.number}`);
      if (error?.code === 'precondition') return;
      if (error?.code === 'unavailable' || error?.code === 'exhausted')
        return this.calls.later(20, () => this.answer(stream, questionNumber, who, wasAccepted));
      if (error) throw stream.violation(`the input ${inputId} fails: ${error.message}`);
      if (wasAccepted && !response.duplicate)
        throw stream.violation(`the input ${inputId} is accepted twice`);
      stream.answered(inputId, response.number);
      if (this.world.random.chance(0.3))
        this.calls.later(100, () => this.answer(stream, questionNumber, who, true));
    });
  }
}
