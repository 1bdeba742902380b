import { describe, expect, test } from '@jest/globals';
import { create, fromBinary, toBinary } from '@bufbuild/protobuf';
import { textOf } from '../../../../../src/wire/codec/bytes.ts';
import type { ClientFrameVisitor, Ranges } from '../../../../../src/wire/native/frames/client-frame.ts';
import {
  ClientFrameReader,
  encodeFrame,
  SettlementScan,
  varintSize,
  Verdict,
} from '../../../../../src/wire/native/frames/client-frame.ts';
import type { ClientFrame, Settlement } from '../../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import {
  AttachSchema,
  CancelCallSchema,
  ClientFrameSchema,
  CompletedSchema,
  DetachSchema,
  ExtendSchema,
  FailedSchema,
  HeartbeatSchema,
  HelloSchema,
  InFlightSchema,
  ProgressUpdateSchema,
  PublishSchema,
  ReleasedSchema,
  SettlementSchema,
  SettleSchema,
  WindowSchema,
} from '../../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { TaskSchema } from '../../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import fc from '../../../../support/fast-check.ts';
import { varint } from '../../../../support/proto.ts';
import { bytes, headers, lease, task, text } from '../../arbitrary.ts';
import { retainedBufferBytes } from '../../../../support/retained-buffers.ts';

const uint32 = fc.integer({ min: 0, max: 0xffff_ffff });
const few = <T>(one: fc.Arbitrary<T>): fc.Arbitrary<T[]> => fc.array(one, { maxLength: 3 });
const number = fc.maxSafeNat().map(BigInt);

const verdict: fc.Arbitrary<Settlement['verdict']> = fc.oneof(
  fc.constant({ case: undefined }),
  fc
    .record({ payload: bytes, contentType: text, headers })
    .map((fields) => ({ case: 'completed' as const, value: create(CompletedSchema, fields) })),
  fc
    .record({
      error: text,
      retryable: fc.boolean(),
      retryAfterMs: uint32,
      payload: bytes,
      contentType: text,
      stack: text,
    })
    .map((fields) => ({ case: 'failed' as const, value: create(FailedSchema, fields) })),
  uint32.map((afterMs) => ({ case: 'released' as const, value: create(ReleasedSchema, { afterMs }) })),
);
const settlement = fc.record({ lease, verdict }).map((fields) => create(SettlementSchema, fields));

const frame: fc.Arbitrary<ClientFrame> = fc
  .record(
    {
      hello: fc.record({ sessionId: text, incarnation: uint32, client: text, inFlight: few(lease) }),
      attach: few(
        fc.record({
          attachment: uint32,
          mailbox: text,
          window: uint32,
          types: few(text),
          listener: fc.boolean(),
          agent: text,
        }),
      ),
      detach: few(fc.record({ attachment: uint32 })),
      publish: few(
        fc.record({
          batch: number,
          tasks: few(task),
          durability: fc.integer({ min: 0, max: 4 }),
          checkDuplicates: fc.uniqueArray(fc.nat(100_000), { maxLength: 3 }),
        }),
      ),
      settle: few(fc.record({ batch: number, settlements: few(settlement) })),
      extend: few(fc.record({ lease, runMs: uint32 })),
      progress: few(fc.record({ lease, percent: uint32, message: text, payload: bytes, contentType: text })),
      cancel: few(fc.record({ call: number, mailbox: text, taskId: text, reason: text })),
      window: few(fc.record({ attachment: uint32, window: uint32 })),
      heartbeat: fc.record({ inFlight: uint32, hash: uint32 }),
      inFlight: fc.record({ leases: few(lease) }),
      goodbye: fc.boolean(),
      flushAcks: fc.boolean(),
    },
    { requiredKeys: [] },
  )
  .map(({ publish = [], ...rest }) =>
    create(ClientFrameSchema, {
      ...rest,
      publish: publish.map(({ durability, ...more }) =>
        create(PublishSchema, { ...more, durability: durability as 0 }),
      ),
    }),
  );

/** Reassembles a frame from the calls of a reader. */
class Collector implements ClientFrameVisitor {
  readonly frame = create(ClientFrameSchema);
  private readonly scan = new SettlementScan();

  hello(message: NonNullable<ClientFrame['hello']>): void {
    this.frame.hello = message;
  }
  attach(message: ClientFrame['attach'][number]): void {
    this.frame.attach.push(message);
  }
  detach(message: ClientFrame['detach'][number]): void {
    this.frame.detach.push(message);
  }
  publish(
    batch: number,
    durability: number,
    source: Uint8Array,
    tasks: Ranges,
    checked?: ReadonlySet<number>,
  ): void {
    const items = ranges(source, tasks).map((item) => fromBinary(TaskSchema, item));
    this.frame.publish.push(
      create(PublishSchema, {
        batch: BigInt(batch),
        durability: durability as 0,
        tasks: items,
        checkDuplicates: [...(checked ?? [])],
      }),
    );
  }
  settle(batch: number, source: Uint8Array, settlements: Ranges): void {
    const items: Settlement[] = [];
    for (let index = 0; index < settlements.count; index++) {
      this.scan.read(source, settlements.start(index), settlements.end(index));
      items.push(settlementOf(source, this.scan));
    }
    this.frame.settle.push(create(SettleSchema, { batch: BigInt(batch), settlements: items }));
  }
  extend(message: ClientFrame['extend'][number]): void {
    this.frame.extend.push(message);
  }
  progress(message: ClientFrame['progress'][number]): void {
    this.frame.progress.push(message);
  }
  cancel(message: ClientFrame['cancel'][number]): void {
    this.frame.cancel.push(message);
  }
  window(message: ClientFrame['window'][number]): void {
    this.frame.window.push(message);
  }
  heartbeat(message: NonNullable<ClientFrame['heartbeat']>): void {
    this.frame.heartbeat = message;
  }
  inFlight(message: NonNullable<ClientFrame['inFlight']>): void {
    this.frame.inFlight = message;
  }
  flushAcks(): void {
    this.frame.flushAcks = true;
  }

  goodbye(): void {
    this.frame.goodbye = true;
  }
}

function ranges(source: Uint8Array, list: Ranges): Uint8Array[] {
  return Array.from({ length: list.count }, (_, index) =>
    source.subarray(list.start(index), list.end(index)),
  );
}

/** The scanned settlement. A settlement without a verdict scans as completed, with an empty result. */
function settlementOf(source: Uint8Array, scan: SettlementScan): Settlement {
  const payload = source.slice(scan.payloadStart, scan.payloadEnd);
  const contentType = textOf(source, scan.contentTypeStart, scan.contentTypeEnd);
  const named = { lease: source.slice(scan.leaseStart, scan.leaseEnd) };
  if (scan.verdict === Verdict.released) {
    const value = { afterMs: scan.retryAfterMs };
    return create(SettlementSchema, { ...named, verdict: { case: 'released', value } });
  }
  if (scan.verdict === Verdict.failed) {
    const error = textOf(source, scan.errorStart, scan.errorEnd);
    const { retryable, retryAfterMs } = scan;
    const stack = textOf(source, scan.stackStart, scan.stackEnd);
    const value = create(FailedSchema, { error, retryable, retryAfterMs, payload, contentType, stack });
    return create(SettlementSchema, { ...named, verdict: { case: 'failed', value } });
  }
  const entries = ranges(source, scan.headers).map((entry) => {
    // A map entry has the same encoding as a task with only an id and a mailbox.
    const { id, to } = fromBinary(TaskSchema, entry);
    return [id, to] as const;
  });
  const value = create(CompletedSchema, { payload, contentType, headers: Object.fromEntries(entries) });
  return create(SettlementSchema, { ...named, verdict: { case: 'completed', value } });
}

/** Normalizes what the reader can't distinguish: a missing verdict is an empty completion. */
function normal(one: ClientFrame): ClientFrame {
  for (const { settlements } of one.settle) {
    for (const item of settlements) {
      if (item.verdict.case === undefined)
        item.verdict = { case: 'completed', value: create(CompletedSchema) };
    }
  }
  return plain(one);
}

/** Normalizes the type of byte arrays, for comparison. */
function plain(one: ClientFrame): ClientFrame {
  return fromBinary(ClientFrameSchema, toBinary(ClientFrameSchema, one));
}

describe('ClientFrameReader', () => {
  test('a frame from protobuf-es is read unchanged', () => {
    const reader = new ClientFrameReader();
    fc.assert(
      fc.property(frame, (sent) => {
        const collector = new Collector();
        reader.read(toBinary(ClientFrameSchema, sent), collector);
        expect(plain(collector.frame)).toEqual(normal(sent));
      }),
      { numRuns: 300 },
    );
  });

  test('concatenated parts are read as one frame', () => {
    const parts = [
      encodeFrame({ attach: [{ attachment: 1 }] }),
      encodeFrame({ heartbeat: { inFlight: 1 } }),
      encodeFrame({ attach: [{ attachment: 2 }] }),
    ];
    const collector = new Collector();
    new ClientFrameReader().read(Buffer.concat(parts), collector);
    expect(collector.frame).toEqual(
      create(ClientFrameSchema, {
        attach: [{ attachment: 1 }, { attachment: 2 }],
        heartbeat: { inFlight: 1 },
      }),
    );
  });

  test('unknown fields from a later version are skipped', () => {
    const later = Buffer.concat([
      Buffer.from([0xa2, 0x06, 2, 1, 2, 0xa8, 0x06, 1]),
      encodeFrame({ goodbye: true }),
    ]);
    const collector = new Collector();
    new ClientFrameReader().read(later, collector);
    expect(collector.frame.goodbye).toBe(true);
  });

  test('a negative retry delay is read as 0, not as a huge number', () => {
    const minusOne = [0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1];
    const scan = new SettlementScan();
    for (const verdict of [
      [0x1a, 11, 0x18, ...minusOne],
      [0x22, 11, 0x08, ...minusOne],
    ]) {
      scan.read(Buffer.from(verdict), 0, verdict.length);
      expect(scan.retryAfterMs).toBe(0);
    }
  });

  test('the reader releases its memory after a large frame', () => {
    const tasks = Buffer.alloc(200_000, Buffer.of(0x12, 0));
    const large = Buffer.concat([Buffer.of(0x22), varint(tasks.length), tasks]);
    const readers = Array.from({ length: 10 }, () => new ClientFrameReader());
    let read = 0;
    const visitor = { publish: (_batch, _durability, _bytes, { count }) => (read += count) } as Pick<
      ClientFrameVisitor,
      'publish'
    >;
    const kept = retainedBufferBytes(() => {
      for (const reader of readers) reader.read(large, visitor as ClientFrameVisitor);
    });
    expect(read).toBe(1_000_000);
    expect(kept).toBeLessThan(200_000);
  });

  test('a corrupted frame is refused as invalid, or read as another frame', () => {
    const reader = new ClientFrameReader();
    const damaged = fc.tuple(frame, fc.nat(), fc.nat({ max: 255 })).map(([sent, at, value]) => {
      const encoded = Buffer.from(toBinary(ClientFrameSchema, sent));
      if (encoded.length > 0) encoded[at % encoded.length] = value;
      return encoded;
    });
    const visitor = new Proxy({} as ClientFrameVisitor, {
      get: (_target, name) => (name === 'settle' ? readAll : () => {}),
    });
    const scan = new SettlementScan();
    function readAll(_batch: number, source: Uint8Array, settlements: Ranges): void {
      for (let index = 0; index < settlements.count; index++) {
        scan.read(source, settlements.start(index), settlements.end(index));
      }
    }
    fc.assert(
      fc.property(fc.oneof(damaged, bytes), (noise) => {
        try {
          reader.read(noise, visitor);
        } catch (error) {
          expect(error).toMatchObject({ code: 'invalid' });
        }
      }),
      { numRuns: 1000 },
    );
  });

  test.each([
    ['hello', HelloSchema, 1],
    ['attach', AttachSchema, 2],
    ['detach', DetachSchema, 3],
    ['extend', ExtendSchema, 6],
    ['progress', ProgressUpdateSchema, 7],
    ['cancel', CancelCallSchema, 8],
    ['window', WindowSchema, 9],
    ['heartbeat', HeartbeatSchema, 10],
    ['in_flight', InFlightSchema, 11],
  ])('an error from the visitor of %s is not reported as a malformed message', (_name, schema, field) => {
    const visitor = new Proxy({} as ClientFrameVisitor, {
      get: () => () => {
        throw new RangeError('no');
      },
    });
    const part = Buffer.concat([Buffer.from([(field << 3) | 2, 0]), toBinary(schema, create(schema))]);
    expect(() => new ClientFrameReader().read(part, visitor)).toThrow(RangeError);
  });

  test('varintSize matches the encoding of protobuf-es', () => {
    fc.assert(
      fc.property(fc.maxSafeNat(), (value) => {
        const message = toBinary(CancelCallSchema, create(CancelCallSchema, { call: BigInt(value) }));
        expect(varintSize(value)).toBe(value === 0 ? 1 : message.length - 1);
      }),
    );
  });
});

describe('check_duplicates', () => {
  const read = (...field: number[]): number[] => {
    const collector = new Collector();
    new ClientFrameReader().read(Buffer.of(0x22, field.length, ...field), collector);
    return collector.frame.publish[0]!.checkDuplicates;
  };

  test('check_duplicates is also read in the unpacked encoding', () => {
    expect(read(0x20, 3, 0x20, 0x81, 0x01)).toEqual([3, 129]);
  });

  test.each([
    ['an index out of range', [0x22, 4, 0xff, 0xff, 0xff, 0x7f], 'has the index'],
    ['a varint that extends into the next field', [0x22, 1, 0x81, 0x08, 1], 'ends in the middle of a number'],
    ['the wrong wire type', [0x25, 0, 0, 0, 0], 'wrong wire type'],
  ])('check_duplicates with %s is refused', (_, field, message) => {
    expect(() => read(...field)).toThrow(message);
  });
});
