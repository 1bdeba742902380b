import { describe, expect, test } from '@jest/globals';
import type { Broker } from '../../../../src/broker/broker.ts';
import { ShardMap } from '../../../../src/core/placement/shard-map.ts';
import { Subscription } from '../../../../src/api/sessions/subscription.ts';
import { silent } from '../../../../src/std/logger.ts';
import { Delivery } from '../../../../src/wire/native/delivery.ts';
import { ANYBODY } from '../../../support/admission.ts';
import { TestCall } from '../../../support/call.ts';
import { VirtualClock } from '../../../support/clock.ts';
import { statusOf } from '../../../../src/obs/internal-errors.ts';

/** A subscription for which the test acts as the owner. */
class Bench {
  readonly call = new TestCall();
  readonly clock = new VirtualClock();
  resumed = 0;
  ended = 0;
  readonly subscriber: Subscription;

  constructor(translate: (bytes: Uint8Array) => Buffer = (bytes) => Buffer.from(bytes)) {
    const { call, clock } = this;
    this.subscriber = new Subscription({
      id: '0123456789abcdef',
      client: 'test',
      tenant: { names: ANYBODY.names, delivered() {} },
      broker: {
        atlas: ShardMap.plain(1),
        shardOf: () => 0,
        seating: { attach() {}, resume: () => this.resumed++ },
        relay: { pause() {} },
      } as unknown as Broker,
      sink: {
        peer: call.getPeer(),
        write: (message, written) => call.write(message, written),
        fail: (error) => call.fail(statusOf(error)),
        onClose: (listener) => call.on('close', listener),
      },
      clock,
      logger: silent,
      grant: { caller: ANYBODY, action: { verb: 'read', resource: 'planner' }, field: 'agent_id' },
      hostsAgent: true,
      closed: () => this.ended++,
    });
    const wanted = { agent: 'a', types: new Set<string>(), taskIds: new Set<string>() };
    this.subscriber.attach('a', wanted, translate);
  }

  get said(): string[] {
    return this.call.written.map(({ message }) => String(message));
  }

  deliver(text: string): void {
    const bytes = Buffer.from(text);
    this.subscriber.deliver(Object.assign(new Delivery(), { bytes, end: bytes.length }));
  }

  /** Delivers for as long as the subscription is ready. */
  fill(text = 'x', most = 1000): number {
    let count = 0;
    while (count < most && this.subscriber.ready()) {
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
    const bench = new Bench();
    for (const text of ['a', 'b', 'c']) bench.deliver(text);
    bench.turn();
    for (const text of ['d', 'e']) bench.deliver(text);
    bench.turn();
    expect(bench.said).toEqual(['a', 'b', 'c']);
    bench.take();
    bench.turn();
    expect(bench.said).toEqual(['a', 'b', 'c', 'd', 'e']);
  });

  test('the buffer is bounded, and the owner is resumed when it has room', () => {
    const bench = new Bench();
    expect(bench.fill()).toBe(10);
    bench.turn();
    expect([bench.fill(), bench.resumed]).toEqual([0, 0]);
    bench.take();
    expect(bench.resumed).toBe(1);
    expect(bench.subscriber.ready()).toBe(true);
  });

  test('the window grows to 100 for a client that keeps up', () => {
    const bench = new Bench();
    let most = 0;
    for (let round = 0; round < 3000; round++) {
      most = Math.max(most, bench.fill());
      bench.take();
    }
    expect(most).toBe(100);
  });

  test('up to 1,000 best-effort messages are buffered, and further ones are reported as dropped', () => {
    const bench = new Bench();
    const offer = (): boolean => bench.subscriber.offer(Buffer.from('x'));
    expect(Array.from({ length: 1100 }, offer).filter((taken) => taken)).toHaveLength(1000);
    expect(bench.subscriber.ready()).toBe(false);
    bench.take();
    expect([bench.resumed, bench.subscriber.ready(), offer()]).toEqual([1, true, true]);
  });

  test('fewer messages are buffered if they are large', () => {
    const bench = new Bench();
    expect(bench.fill('x'.repeat(600_000))).toBe(2);
  });

  test.each([
    ['', 0],
    [', also if the clock is set back', -3_600_000],
    [', and not before if the clock is set forward', 3_600_000],
  ])('the stream ends with RESOURCE_EXHAUSTED if the client reads nothing for five minutes%s', (_, set) => {
    const bench = new Bench();
    bench.deliver('a');
    bench.turn();
    const { subscriber, clock, call } = bench;
    subscriber.checkAlive(clock.now());
    clock.set(set);
    clock.advance(299_999);
    subscriber.checkAlive(clock.now());
    expect(call.status).toBeUndefined();
    clock.advance(1);
    expect(call.status?.code).toBe(8);
    expect(bench.ended).toBe(1);
    expect(subscriber.ready()).toBe(false);
  });

  test('the stream stays open while the client reads occasionally', () => {
    const bench = new Bench();
    for (let times = 0; times < 3; times++) {
      bench.deliver('a');
      bench.turn();
      bench.subscriber.checkAlive(bench.clock.now());
      bench.take(200_000);
    }
    expect([bench.call.status, bench.clock.pending]).toEqual([undefined, 0]);
  });

  test('an idle stream stays open', () => {
    const bench = new Bench();
    bench.deliver('a');
    bench.take();
    bench.clock.advance(1_000_000);
    bench.subscriber.checkAlive(bench.clock.now());
    expect(bench.call.status).toBeUndefined();
  });

  test('the end of the stream is reported once', () => {
    const bench = new Bench();
    bench.call.emit('close');
    bench.call.emit('close');
    bench.deliver('late');
    bench.turn();
    expect([bench.ended, bench.subscriber.connected, bench.said.length]).toEqual([1, false, 0]);
  });

  test('an untranslatable message is skipped, and the stream continues', () => {
    const bench = new Bench((bytes) => {
      if (bytes.length > 1) throw new RangeError('can not be said');
      return Buffer.from(bytes);
    });
    bench.deliver('bad');
    bench.deliver('x');
    bench.turn();
    expect(bench.said).toEqual(['x']);
  });
});
