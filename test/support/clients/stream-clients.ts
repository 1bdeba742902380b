import { finished } from 'node:stream/promises';
import type { MessageInitShape } from '@bufbuild/protobuf';
import { expect } from '@jest/globals';
import type { ReadEventsResponse } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import type { Delivery, Refusal, WriteSchema } from '../../../src/wire/gen/agenthub/v1/session_pb.ts';
import type { StreamEvent } from '../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import type { Agent } from './agent.ts';
import type { Subscription, TestBroker } from '../brokers/broker.ts';
import { contentText, eventText, textContent } from './event-text.ts';

/** The chunk that {@link Holder.fill} emits. */
export const LARGE_CHUNK = 'x'.repeat(1000);

/** A worker's lease of one task. */
export class Holder {
  readonly agent: Agent;
  readonly mailbox: string;
  readonly delivery: Delivery;
  private acknowledged = 0;

  /** Waits for the agent's next delivery. */
  static async next(agent: Agent, mailbox: string): Promise<Holder> {
    return new Holder(agent, mailbox, await agent.delivery());
  }

  constructor(agent: Agent, mailbox: string, delivery: Delivery) {
    this.agent = agent;
    this.mailbox = mailbox;
    this.delivery = delivery;
  }

  get lease(): Uint8Array {
    return this.delivery.lease;
  }

  get continuation(): { state: string; inputs: string[] } {
    const { state, inputs = [] } = this.delivery.task?.continuation ?? {};
    return { state: contentText(state), inputs: inputs.map(({ content }) => contentText(content)) };
  }

  next(): Promise<Holder> {
    return Holder.next(this.agent, this.mailbox);
  }

  /** Sends the next write, and resolves with its refusal, if any. */
  async write(write: MessageInitShape<typeof WriteSchema>): Promise<Refusal | undefined> {
    const { refused } = await this.agent.write({
      lease: this.lease,
      number: this.acknowledged + 1,
      ...write,
    });
    if (refused.length === 0) this.acknowledged++;
    return refused[0];
  }

  async emit(...texts: string[]): Promise<void> {
    expect(await this.write({ chunks: texts.map(textContent) })).toBeUndefined();
  }

  /** Emits large chunks until one is refused. */
  async fill(): Promise<{ stored: number; refusal: Refusal }> {
    for (let stored = 0; ; stored++) {
      const refusal = await this.write({ chunks: [textContent(LARGE_CHUNK)] });
      if (refusal) return { stored, refusal };
    }
  }

  async suspend(question: string, state?: string): Promise<void> {
    this.agent.suspend(this.lease, { question: textContent(question), state: state && textContent(state) });
    expect((await this.agent.settled()).refused).toEqual([]);
  }

  /** The number of the question with which the task is suspended. */
  async questionAt(broker: TestBroker): Promise<number> {
    const request = { mailbox: this.mailbox, taskId: this.delivery.task!.id };
    return (await broker.call(Broker.method.getTask, request)).task!.questionNumber;
  }

  async complete(): Promise<void> {
    this.agent.complete(this.lease, { payload: Buffer.from('done') });
    expect((await this.agent.settled()).refused).toEqual([]);
  }

  /** Fails the attempt, and waits for the next one. */
  async retry(): Promise<Holder> {
    this.agent.fail(this.lease, { error: 'try again', retryable: true });
    expect((await this.agent.settled()).refused).toEqual([]);
    return this.next();
  }
}

/** One `ReadEvents` call. Checks that the pages are numbered consecutively from the cursor. */
export class Reader {
  readonly events: StreamEvent[] = [];
  private readonly pages: Subscription<ReadEventsResponse>;
  private readonly after: number;
  private taken = 0;

  constructor(pages: Subscription<ReadEventsResponse>, after: number) {
    this.pages = pages;
    this.after = after;
  }

  /** Waits for the first page, which may be empty. */
  opened(): Promise<void> {
    return this.nextPage();
  }

  /** The next `count` events. */
  async take(count: number): Promise<string[]> {
    while (this.events.length < this.taken + count) await this.nextPage();
    return this.events.slice(this.taken, (this.taken += count)).map(eventText);
  }

  /** All remaining events. Rejects unless the call ends with OK. */
  async rest(): Promise<string[]> {
    await finished(this.pages.call);
    while (this.pages.pending.length > 0) await this.nextPage();
    return this.take(this.events.length - this.taken);
  }

  /** The error of the task's result. */
  async error(): Promise<string | undefined> {
    await this.rest();
    const { event } = this.events.at(-1)!;
    return event.case === 'end' ? event.value.result?.error : undefined;
  }

  async close(): Promise<void> {
    this.pages.cancel();
    await this.pages.status;
  }

  private async nextPage(): Promise<void> {
    const { events, firstNumber } = await this.pages.next();
    if (events.length > 0) expect(firstNumber).toBe(this.after + this.events.length + 1);
    this.events.push(...events);
  }
}
