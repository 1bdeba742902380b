import { EventEmitter } from 'node:events';
import type { MessageInitShape } from '@bufbuild/protobuf';
import { create, fromBinary, toBinary } from '@bufbuild/protobuf';
import { expect, test } from '@jest/globals';
import { SharedCall } from '../../../../src/client/connection/shared-call.ts';
import { EventStreamsCall } from '../../../../src/frontend/native/event-streams-call.ts';
import { HubError } from '../../../../src/std/errors.ts';
import type {
  ReadEventsRequest,
  ReadEventStreamsResponse,
} from '../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import {
  ReadEventsRequestSchema,
  ReadEventStreamsRequestSchema,
  ReadEventStreamsResponseSchema,
} from '../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { EventPage } from '../../../../src/wire/native/streams/event-page.ts';
import { READER_CREDIT_BYTES } from '../../../../src/wire/native/streams/event-streams.ts';
import { VirtualClock } from '../../../support/clock.ts';
import { SeededRandom } from '../../../support/random.ts';

const WINDOW_BYTES = 256 * 1024;
/** The size of a page that does not come. */
const NEVER = -1;

/** A served call, whose socket takes the responses only at `drain`. Each task is the list of its pages' sizes. */
class Served extends EventEmitter {
  readonly clock = new VirtualClock();
  readonly responses: ReadEventStreamsResponse[] = [];
  readonly unsent: { bytes: number; taken: () => void }[] = [];
  readonly tasks = new Map<string, readonly (number | HubError)[]>();
  openReaders = 0;
  isPaused = false;
  status: { details: string } | undefined;

  constructor() {
    super();
    new EventStreamsCall({ events: this.events.bind(this) }, this as never, this.clock).serve();
  }

  async *events({ taskId }: ReadEventsRequest): AsyncGenerator<EventPage> {
    const sizes = this.tasks.get(taskId)!;
    this.openReaders++;
    try {
      for (const [index, size] of sizes.entries()) {
        if (size instanceof HubError) throw size;
        if (size === NEVER) await new Promise(() => {});
        yield await Promise.resolve(
          new EventPage(index + 1, 1, index === sizes.length - 1, Buffer.alloc(size, index)),
        );
      }
    } finally {
      this.openReaders--;
    }
  }

  get writableLength(): number {
    return this.unsent.length;
  }

  get unsentBytes(): number {
    return this.unsent.reduce((sum, { bytes }) => sum + bytes, 0);
  }

  write(response: Buffer, taken: () => void): boolean {
    this.responses.push(fromBinary(ReadEventStreamsResponseSchema, Buffer.from(response)));
    this.unsent.push({ bytes: response.length, taken });
    return this.unsentBytes < WINDOW_BYTES;
  }

  pause = () => void (this.isPaused = true);
  resume = () => void (this.isPaused = false);
  end = () => this.fail({ details: 'OK' });
  fail = (status: { details: string }) => void ((this.status = status), this.emit('close'));

  send(request: MessageInitShape<typeof ReadEventStreamsRequestSchema>): void {
    const bytes = toBinary(ReadEventStreamsRequestSchema, create(ReadEventStreamsRequestSchema, request));
    this.emit('data', Buffer.from(bytes));
  }

  start(reader: number, ...sizes: (number | HubError)[]): void {
    this.tasks.set(`${reader}`, sizes);
    this.send({ reader, change: { case: 'start', value: { taskId: `${reader}` } } });
  }

  drain(): void {
    while (this.unsent.length > 0) this.unsent.shift()!.taken();
  }

  async tick(ms = 0): Promise<void> {
    await new Promise((resolve) => setImmediate(resolve));
    this.clock.advance(ms);
  }

  pagesOf(number: number): Uint8Array[] {
    return this.responses.flatMap(({ pages }) =>
      pages.filter(({ reader }) => reader === number).map(({ page }) => page),
    );
  }

  get ends() {
    return this.responses.flatMap(({ ends }) => ends);
  }
}

test('the pages and ends of one tick share a response, and a refusal ends only its reader', async () => {
  const call = new Served();
  call.start(1, 10, 20);
  call.start(2, new HubError('not_found', 'no such task'));
  call.start(3, 30);
  await call.tick();
  expect(call.responses.map(({ pages }) => pages.length)).toEqual([3]);
  expect(call.ends.map(({ reader, refusal }) => [reader, refusal?.message]).sort()).toEqual([
    [1, undefined],
    [2, 'no such task'],
    [3, undefined],
  ]);
});

test('expired credentials end the call after the pages so far, because all its readers share them', async () => {
  const call = new Served();
  call.start(1, 10, new HubError('unauthenticated', 'expired'), 10);
  await call.tick();
  expect([call.pagesOf(1).length, call.status?.details]).toEqual([1, 'expired']);
});

test('a reader number can be used only once', () => {
  const call = new Served();
  call.start(2, 10);
  expect(() => call.start(2, 10)).toThrow('must be higher than 2');
});

test('a client whose readers have no credit still gets responses, and its end releases the readers', async () => {
  const call = new Served();
  call.start(1, READER_CREDIT_BYTES, 10);
  await call.tick();
  await call.tick(5000);
  expect(call.responses.map(({ pages }) => pages.length)).toEqual([1, 0]);
  call.emit('close');
  await call.tick(60_000);
  expect([call.openReaders, call.responses.length]).toEqual([0, 2]);
});

test('while the socket is congested, only a few readers get a page, whatever their credit', async () => {
  const call = new Served();
  for (let reader = 1; reader <= 100; reader++) {
    call.start(reader, 100_000, 100_000, 100_000, 100_000);
    call.send({ reader, change: { case: 'credit', value: 1e9 } });
  }
  for (let round = 0; round < 5; round++) await call.tick(200);
  expect(call.isPaused).toBe(true);
  expect(call.unsentBytes).toBeLessThan(8 * 200_000 + WINDOW_BYTES);
});

test('readers whose first page does not come delay a further reader only briefly', async () => {
  const call = new Served();
  for (let reader = 1; reader <= 8; reader++) call.start(reader, NEVER);
  call.start(9, 10);
  for (const ms of [0, 100, 0]) await call.tick(ms);
  expect(call.pagesOf(9)).toHaveLength(1);
});

test('a call without readers ends', async () => {
  const call = new Served();
  call.start(1, 10);
  for (const ms of [0, 4000, 4000]) await call.tick(ms);
  expect(call.status?.details).toBe('OK');
});

test.each(Array.from({ length: 20 }, (_, seed) => seed))(
  'seed %i: each reader gets its pages in order and within its credit, whatever the others do',
  async (seed) => {
    const random = new SeededRandom(seed);
    const below = (limit: number) => Math.floor(random.float() * limit);
    const call = new Served();
    const readers = Array.from({ length: 30 }, (_, index) => ({
      number: index + 1,
      sizes: Array.from({ length: 1 + below(12) }, () => 1 + below(2 ** below(19))),
      role: (['fast', 'fast', 'stalled', 'leaving'] as const)[below(4)]!,
      taken: 0,
      credit: READER_CREDIT_BYTES,
    }));
    for (const { number, sizes } of readers) call.start(number, ...sizes);
    const hasEnded = (number: number) => call.ends.some(({ reader }) => reader === number);
    for (let round = 0; readers.some(({ role, number }) => role === 'fast' && !hasEnded(number)); round++) {
      expect(round).toBeLessThan(500);
      await call.tick();
      if (below(2) === 0) call.drain();
      for (const reader of readers) {
        const pages = call.pagesOf(reader.number);
        expect(pages.slice(0, -1).reduce((sum, { length }) => sum + length, 0)).toBeLessThan(reader.credit);
        if (reader.role === 'leaving' && below(4) === 0)
          call.send({ reader: reader.number, change: { case: 'stop', value: true } });
        if (reader.role !== 'fast' || reader.taken === pages.length || call.isPaused) continue;
        const value = pages[reader.taken++]!.length;
        reader.credit += value;
        call.send({ reader: reader.number, change: { case: 'credit', value } });
      }
    }
    for (const { number, sizes, role } of readers) {
      const pages = call.pagesOf(number).map((page) => [page[0], page.length]);
      const expected = sizes.map((size, index) => [index, size]);
      expect(pages).toEqual(role === 'fast' ? expected : expected.slice(0, pages.length));
    }
    call.emit('close');
    await call.tick();
    expect(call.openReaders).toBe(0);
  },
);

test.each(Array.from({ length: 20 }, (_, seed) => seed))(
  "seed %i: over a slow network, the SDK's readers get their own pages while others join, stall and leave",
  async (seed) => {
    const random = new SeededRandom(seed);
    const served = new Served();
    const requests: Buffer[] = [];
    let isHalfClosed = false;
    const stream = Object.assign(new EventEmitter(), {
      write: (request: Buffer) => requests.push(request),
      end: () => (isHalfClosed = true),
    });
    const shared = new SharedCall(stream as never, served.clock, () => {});
    const pause = () => new Promise<void>((resolve) => served.clock.after(random.below(200), resolve));

    function add(sizes: number[]) {
      const taskId = `${served.tasks.size}`;
      served.tasks.set(taskId, sizes);
      return shared.add(
        Buffer.from(toBinary(ReadEventsRequestSchema, create(ReadEventsRequestSchema, { taskId }))),
      );
    }

    async function runUntil(isDone: () => boolean): Promise<void> {
      for (let round = 0; !isDone(); round++) {
        expect(round).toBeLessThan(2000);
        await served.tick(random.below(50));
        while (requests.length > 0 && !served.isPaused && random.chance(0.8))
          served.emit('data', requests.shift());
        while (served.responses.length > 0 && random.chance(0.7)) {
          stream.emit(
            'data',
            Buffer.from(toBinary(ReadEventStreamsResponseSchema, served.responses.shift()!)),
          );
          served.unsent.shift()!.taken();
        }
      }
    }

    const stalled = add([READER_CREDIT_BYTES, 1]);
    const ended: { pages: number[][]; expected: number[][] }[] = [];
    const readers = Array.from({ length: 20 }, async () => {
      const sizes = Array.from(
        { length: 1 + random.below(10) },
        () => 1 + random.below(2 ** random.below(19)),
      );
      const limit = random.chance(0.3) ? random.below(sizes.length) : Infinity;
      await pause();
      const reader = add(sizes);
      const pages: number[][] = [];
      for (let page; pages.length < limit && (page = await reader.next());) {
        pages.push([page[0]!, page.length]);
        if (random.chance(0.3)) await pause();
      }
      reader.cancel();
      ended.push({ pages, expected: [...sizes.entries()].slice(0, limit) });
    });
    await runUntil(() => ended.length === readers.length);
    for (const { pages, expected } of ended) expect(pages).toEqual(expected);
    await runUntil(() => served.openReaders === 1);
    expect(isHalfClosed).toBe(false);
    stalled.cancel();
    expect(isHalfClosed).toBe(true);
  },
);
