import { describe, expect, test } from '@jest/globals';
import type { Broker } from '../../../../src/broker/broker.ts';
import { ShardMap } from '../../../../src/core/placement/shard-map.ts';
import { Subscription } from '../../../../src/api/sessions/subscription.ts';
import { silent } from '../../../../src/std/logger.ts';
import { Delivery } from '../../../../src/wire/native/frames/delivery.ts';
import { UNRESTRICTED_CALLER } from '../../../support/brokers/api.ts';
import { TestCall } from '../../../support/clients/call.ts';
import { VirtualClock } from '../../../support/clock.ts';
import { statusOf } from '../../../../src/obs/internal-errors.ts';

/** A subscription for which the test acts as the owner. */
class SubscriptionFixture {
  readonly call = new TestCall();
  readonly clock = new VirtualClock();
  resumed = 0;
  ended = 0;
  dropped = 0;
  /** Confirms a pause for the remote owners. */
  confirm = (): void => {};
  readonly subscription: Subscription;

  constructor(translate: (bytes: Uint8Array) => Buffer = (bytes) => Buffer.from(bytes)) {
    const { call, clock } = this;
    this.subscription = new Subscription({
      id: '0123456789abcdef',
      client: 'test',
      namespaceQuota: { names: UNRESTRICTED_CALLER.names, delivered() {} },
      broker: {
        shardMap: ShardMap.plain(1),
        shardOf: () => 0,
        binder: { attach() {}, resume: () => this.resumed++ },
        relay: { pause() {}, pauseAndConfirm: (_: unknown, done: () => void) => (this.confirm = done) },
        metrics: { copiesDropped: { add: (count: number) => (this.dropped += count) } },
      } as unknown as Broker,
      sink: {
        peer: call.getPeer(),
        write: (message, written) => call.write(message, written),
        fail: (error) => call.fail(statusOf(error)),
        onClose: (listener) => call.on('close', listener),
      },
      clock,
      logger: silent,
      grant: {
        caller: UNRESTRICTED_CALLER,
        action: { verb: 'read', resource: 'planner' },
        field: 'agent_id',
      },
      hostsAgent: true,
      closed: () => this.ended++,
    });
    const wanted = { agent: 'a', types: new Set<string>(), taskIds: new Set<string>() };
    this.subscription.attach('a', wanted, translate);
  }

  get messages(): string[] {
    return this.call.written.map(({ message }) => String(message));
  }

  deliver(text: string): void {
    const bytes = Buffer.from(text);
    this.subscription.deliver(Object.assign(new Delivery(), { bytes, end: bytes.length }));
  }

  /** Delivers for as long as the subscription is ready. */
  fill(text = 'x', max = 1000): number {
    let count = 0;
    while (count < max && this.subscription.ready()) {
      this.deliver(text);
      count++;
    }
    return count;
  }

  /** Ends the tick, and completes the write after `ms`. */
  take(ms = 1): void {
    this.turn();
    this.clock.advance(ms);
    this.call.written.at(-1)!.taken!();
  }

  /** Ends the event loop tick. */
  turn(): void {
    while (this.clock.tick());
  }
}

describe('a subscription', () => {
  test('the messages of one tick are written together, and later ones wait for that write', () => {
    const fixture = new SubscriptionFixture();
    for (const text of ['a', 'b', 'c']) fixture.deliver(text);
    fixture.turn();
    for (const text of ['d', 'e']) fixture.deliver(text);
    fixture.turn();
    expect(fixture.messages).toEqual(['a', 'b', 'c']);
    fixture.take();
    fixture.turn();
    expect(fixture.messages).toEqual(['a', 'b', 'c', 'd', 'e']);
  });

  test('the buffer is bounded, and the owner is resumed when it has room', () => {
    const fixture = new SubscriptionFixture();
    expect(fixture.fill()).toBe(10);
    fixture.turn();
    expect([fixture.fill(), fixture.resumed]).toEqual([0, 0]);
    fixture.take();
    expect(fixture.resumed).toBe(1);
    expect(fixture.subscription.ready()).toBe(true);
  });

  test('the window grows to 100 for a client that keeps up', () => {
    const fixture = new SubscriptionFixture();
    let max = 0;
    for (let round = 0; round < 3000; round++) {
      max = Math.max(max, fixture.fill());
      fixture.take();
    }
    expect(max).toBe(100);
  });

  test('up to 1,000 best-effort messages are buffered, and further ones are reported as dropped', () => {
    const fixture = new SubscriptionFixture();
    const offer = (): boolean => fixture.subscription.offer(Buffer.from('x'));
    expect(Array.from({ length: 1100 }, offer).filter((taken) => taken)).toHaveLength(1000);
    expect(fixture.subscription.ready()).toBe(false);
    fixture.take();
    expect([fixture.resumed, fixture.subscription.ready(), offer()]).toEqual([1, true, true]);
  });

  test('fewer messages are buffered if they are large', () => {
    const fixture = new SubscriptionFixture();
    expect(fixture.fill('x'.repeat(600_000))).toBe(2);
  });

  test.each([
    ['', 0],
    [', also if the clock is set back', -3_600_000],
    [', and not before if the clock is set forward', 3_600_000],
  ])('the stream ends with RESOURCE_EXHAUSTED if the client reads nothing for five minutes%s', (_, set) => {
    const fixture = new SubscriptionFixture();
    fixture.deliver('a');
    fixture.turn();
    const { subscription, clock, call } = fixture;
    subscription.checkAlive(clock.now());
    clock.set(set);
    clock.advance(299_999);
    subscription.checkAlive(clock.now());
    expect(call.status).toBeUndefined();
    clock.advance(1);
    expect(call.status?.code).toBe(8);
    expect(fixture.ended).toBe(1);
    expect(subscription.ready()).toBe(false);
  });

  test('the stream stays open while the client reads occasionally', () => {
    const fixture = new SubscriptionFixture();
    for (let times = 0; times < 3; times++) {
      fixture.deliver('a');
      fixture.turn();
      fixture.subscription.checkAlive(fixture.clock.now());
      fixture.take(200_000);
    }
    expect([fixture.call.status, fixture.clock.pending]).toEqual([undefined, 0]);
  });

  test('an idle stream stays open', () => {
    const fixture = new SubscriptionFixture();
    fixture.deliver('a');
    fixture.take();
    fixture.clock.advance(1_000_000);
    fixture.subscription.checkAlive(fixture.clock.now());
    expect(fixture.call.status).toBeUndefined();
  });

  test('the end of the stream is reported once', () => {
    const fixture = new SubscriptionFixture();
    fixture.call.emit('close');
    fixture.call.emit('close');
    fixture.deliver('late');
    fixture.turn();
    expect([fixture.ended, fixture.subscription.connected, fixture.messages.length]).toEqual([1, false, 0]);
  });

  test('a stop ends the stream only after the confirmation of the owners and the last write', () => {
    const fixture = new SubscriptionFixture();
    const { subscription, call } = fixture;
    expect([subscription.closeAfterCopies(), subscription.ready()]).toEqual([false, false]);
    fixture.deliver('on its way');
    fixture.confirm();
    expect([subscription.closeAfterCopies(), call.status]).toEqual([false, undefined]);
    fixture.take();
    expect([fixture.messages, call.status?.code, fixture.dropped]).toEqual([['on its way'], 14, 0]);
  });

  test('messages that are unwritten at the end of the stream count as dropped', () => {
    const fixture = new SubscriptionFixture();
    fixture.deliver('being written');
    fixture.turn();
    fixture.deliver('waiting');
    fixture.subscription.close();
    expect(fixture.dropped).toBe(2);
  });

  test('an untranslatable message is skipped, and the stream continues', () => {
    const fixture = new SubscriptionFixture((bytes) => {
      if (bytes.length > 1) throw new RangeError('can not be said');
      return Buffer.from(bytes);
    });
    fixture.deliver('bad');
    fixture.deliver('x');
    fixture.turn();
    expect(fixture.messages).toEqual(['x']);
  });
});
