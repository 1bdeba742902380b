import { expect, test } from '@jest/globals';
import type { JetStreamManager, Msg, NatsConnection } from 'nats';
import { ByteSemaphore } from '../../../../src/log/byte-semaphore.ts';
import type { StreamReaderOptions } from '../../../../src/log/jetstream/reader.ts';
import { StreamReader } from '../../../../src/log/jetstream/reader.ts';
import { API } from '../../../../src/nats/errors.ts';
import { HEDGE_MS } from '../../../../src/nats/hedged.ts';
import { VirtualClock } from '../../../support/clock.ts';

/** A scripted stream. */
class Stream {
  first = 1;
  /** The first record that the broker knows to be retained. */
  known = 1;
  last = 0;
  readonly given: (number | string)[] = [];
  /** NATS does not respond. */
  away = false;
  /** The stream or cluster that is electing a leader, and drops its requests meanwhile. */
  electing: 'stream' | 'cluster' | undefined;
  readonly clock = new VirtualClock();
  slowCommitMs = 0;
  /** Delivered records have been replaced by others. */
  lost = false;
  /** Called when the reader looks for a record. */
  onGetMessage = (): void => {};
  private readonly before: StreamReaderOptions['lastDelivered'] = { last: undefined };
  reader!: StreamReader;
  private delivered = 0;
  private deliver: ((error: null, message: Msg) => void) | undefined;

  async read(from: number): Promise<void> {
    const nats = {
      subscribe: (_inbox: string, { callback }: { callback: NonNullable<Stream['deliver']> }) => {
        this.deliver = callback;
        this.delivered = 0;
        return { unsubscribe: () => (this.deliver = undefined) };
      },
    };
    const dropped = new Promise<never>(() => {});
    const jsm = {
      getAccountInfo: () => (this.electing === 'cluster' ? dropped : Promise.resolve({})),
      streams: {
        info: () =>
          this.electing === 'stream'
            ? dropped
            : this.away
              ? Promise.reject(new Error('no answer'))
              : Promise.resolve({ state: { first_seq: this.first, last_seq: this.last, bytes: 1 } }),
        getMessage: (_stream: string, { seq }: { seq: number }) => {
          if (this.electing === 'stream') return dropped;
          this.onGetMessage();
          return seq < this.first
            ? Promise.reject(Object.assign(new Error('none'), { api_error: { err_code: API.noMessage } }))
            : Promise.resolve({ time: new Date((this.lost ? 99 : seq) * 1000), timestamp: `x.000000000Z` });
        },
      },
      consumers: {
        add: (_stream: string, { opt_start_seq: start }: { opt_start_seq: number }) => {
          if (this.electing === 'cluster') return dropped;
          this.given.push(`from ${start}`);
          return Promise.resolve({ name: 'c' });
        },
        delete: () => Promise.resolve(true),
      },
    };
    const link = { nats: nats as unknown as NatsConnection, jsm: jsm as unknown as JetStreamManager };
    this.reader = new StreamReader({
      following: link,
      replaying: link,
      replays: new ByteSemaphore(1),
      account: { isForbidden: false },
      clock: this.clock,
      stream: 's',
      ownerSubject: 'o',
      inboxes: '_INBOX',
      from,
      reader: {
        onRecord: (sequence) => this.given.push(sequence),
        caughtUp: () => this.given.push('caught up'),
        failed: ({ code }) => this.given.push(code),
      },
      first: () => this.known,
      lastDelivered: this.before,
      beforeDelivery() {},
      advanced() {},
      stopped() {},
      slowCommitMs: () => this.slowCommitMs,
    });
    await this.settle();
  }

  async record(sequence: number): Promise<void> {
    const reply = `$JS.ACK.s.c.1.${sequence}.${++this.delivered}.${sequence}000000000.0`;
    this.deliver?.(null, { subject: 'q', data: new Uint8Array(1), reply } as unknown as Msg);
    await this.settle();
  }

  async renew(): Promise<void> {
    this.reader.renew();
    await this.settle();
  }

  async settle(): Promise<void> {
    await new Promise(setImmediate);
  }
}

test('a reader that has started gets all following records, even if they are truncated meanwhile', async () => {
  const stream = new Stream();
  stream.last = 5;
  await stream.read(1);
  await stream.record(1);
  await stream.record(2);
  stream.known = 5;
  for (const sequence of [3, 4, 5]) await stream.record(sequence);
  expect(stream.given).toEqual(['from 1', 1, 2, 3, 4, 5, 'caught up', 'from 6']);
});

test('a reader with a new consumer continues after its last record or fails, and never skips a record', async () => {
  const stream = new Stream();
  stream.last = 9;
  await stream.read(1);
  await stream.record(1);
  stream.known = 5;
  await stream.renew();
  await stream.record(2);
  stream.first = stream.known = 8;
  await stream.renew();
  expect(stream.given).toEqual(['from 1', 1, 'from 2', 2, 'aborted']);
});

test('a new reader skips truncated records, and has caught up if there are no others', async () => {
  const stream = new Stream();
  stream.last = 4;
  await stream.read(1);
  stream.known = 3;
  for (const sequence of [1, 2, 3, 4]) await stream.record(sequence);
  stream.known = 7;
  await stream.record(5);
  expect(stream.given).toEqual(['from 1', 3, 4, 'caught up', 'from 5', 5]);
});

test('a gap after a delivered record fails the reader', async () => {
  const stream = new Stream();
  stream.last = 4;
  await stream.read(1);
  await stream.record(1);
  await stream.record(3);
  await stream.record(4);
  expect(stream.given).toEqual(['from 1', 1, 'aborted']);
});

test('a new reader fails if the stream has lost a record that was delivered to another reader', async () => {
  const stream = new Stream();
  stream.last = 2;
  await stream.read(1);
  await stream.record(1);
  await stream.record(2);
  stream.reader.stop();
  stream.lost = true;
  stream.known = 2;
  await stream.read(1);
  expect(stream.given).toEqual(['from 1', 1, 2, 'caught up', 'from 3', 'corrupt']);
});

test('a record that is truncated while a reader looks for it is not reported as lost', async () => {
  const stream = new Stream();
  stream.last = 2;
  await stream.read(1);
  await stream.record(1);
  await stream.record(2);
  stream.reader.stop();
  stream.last = 5;
  stream.onGetMessage = () => (stream.first = 4);
  await stream.read(1);
  await stream.record(4);
  await stream.record(5);
  expect(stream.given.slice(5)).toEqual(['from 4', 4, 5, 'caught up', 'from 6']);
});

test('a reconnect during the retry delay leaves a reader with one consumer', async () => {
  const stream = new Stream();
  stream.last = 1;
  stream.away = true;
  await stream.read(1);
  stream.away = false;
  await stream.renew();
  stream.clock.advance(1000);
  await stream.settle();
  await stream.record(1);
  expect(stream.given).toEqual(['from 1', 1, 'caught up', 'from 2']);
});

test('a silent consumer is replaced, even if the clock was set back', async () => {
  const stream = new Stream();
  stream.clock.set(3_600_000);
  await stream.read(1);
  stream.clock.set(-3_600_000);
  stream.reader.check(stream.clock.elapsed() + 1000);
  stream.reader.check(stream.clock.elapsed() + 60_000);
  await stream.settle();
  expect(stream.given).toEqual(['caught up', 'from 1', 'from 1']);
});

test.each([
  [0, true],
  [1400, false],
])(
  'if all commits take %i ms, a consumer that is 3 s late is replaced: %s',
  async (slowCommitMs, isReplaced) => {
    const stream = new Stream();
    stream.slowCommitMs = slowCommitMs;
    await stream.read(1);
    stream.clock.advance(3000);
    stream.reader.check(stream.clock.elapsed(), 0);
    await stream.settle();
    expect(stream.given).toEqual(['caught up', 'from 1', ...(isReplaced ? ['from 1'] : [])]);
  },
);

test('a reader catches up even if the stream has lost its tail since reading began', async () => {
  const stream = new Stream();
  stream.last = 5;
  await stream.read(1);
  await stream.record(1);
  await stream.record(2);
  stream.last = 2;
  await stream.renew();
  expect(stream.given).toEqual(['from 1', 1, 2, 'caught up', 'from 3']);
});

test.each(['stream', 'cluster'] as const)(
  'a reader continues right after the %s, which dropped its requests, has elected a leader',
  async (electing) => {
    const stream = new Stream();
    stream.last = 2;
    await stream.read(1);
    await stream.record(1);
    stream.electing = electing;
    await stream.renew();
    stream.clock.advance(3000);
    await stream.settle();
    expect(stream.given).toEqual(['from 1', 1]);
    stream.electing = undefined;
    stream.clock.advance(HEDGE_MS);
    await stream.settle();
    expect(stream.given).toEqual(['from 1', 1, 'from 2']);
  },
);
