import { describe, expect, test } from '@jest/globals';
import type { SessionEnd } from '../../../../src/core/requeue-cause.ts';
import { EXPIRED, GOODBYE } from '../../../../src/core/requeue-cause.ts';
import { orderOf, MAX_RECORD_TASKS } from '../../../../src/core/shard/task-table.ts';
import { ERRORS, HubError } from '../../../../src/std/errors.ts';
import type { ErrorCode } from '../../../../src/std/errors.ts';
import { ByteWriter } from '../../../../src/wire/codec/bytes.ts';
import type {
  GatewayVisitor,
  RelayedAttachment,
  RelayedSession,
} from '../../../../src/wire/peer/gateway-ops.ts';
import { Delivery } from '../../../../src/wire/native/frames/delivery.ts';
import { Flow, GatewayOps, GatewayOpsReader } from '../../../../src/wire/peer/gateway-ops.ts';
import type { LeaseId } from '../../../../src/wire/native/frames/lease.ts';
import { Lease } from '../../../../src/wire/native/frames/lease.ts';
import type { OwnerVisitor } from '../../../../src/wire/peer/owner-ops.ts';
import { OwnerOps, OwnerOpsReader } from '../../../../src/wire/peer/owner-ops.ts';
import { bytes, longText, text, time } from '../arbitrary.ts';
import fc from '../../../support/fast-check.ts';

/** An operation as a plain value: its name and its arguments. */
type Operation = readonly [name: string, ...values: unknown[]];

const uint32 = fc.integer({ min: 0, max: 0xffff_ffff });
const uint16 = fc.integer({ min: 0, max: 0xffff });
const flag = fc.boolean();
const moment = fc.oneof(time, fc.constant(Infinity), fc.double({ noNaN: true, min: 0 }));
const leaseName: fc.Arbitrary<LeaseId> = fc.record({
  shard: uint16,
  order: fc
    .tuple(fc.integer({ min: 0, max: 2 ** 36 }), fc.integer({ min: 0, max: MAX_RECORD_TASKS - 1 }))
    .map(([sequence, index]) => orderOf(sequence, index)),
  tag: uint32,
  delivery: uint16,
  epoch: uint32,
  slot: uint32,
});
const leases = fc.array(leaseName, { maxLength: 5 });
const texts = fc.array(text, { maxLength: 3 });
const session: fc.Arbitrary<RelayedSession> = fc.record({
  id: fc.stringMatching(/^[0-9a-f]{16}$/).filter((id) => !/^0+$/.test(id)),
  incarnation: uint32,
  client: longText,
});
const attachment: fc.Arbitrary<RelayedAttachment> = fc.record({
  number: uint32,
  mailbox: longText,
  agent: text,
  listener: flag,
  window: uint32,
  maxWindow: fc.nat(65_536),
  shard: fc.nat(0xffff),
  types: texts,
  taskIds: texts,
  attachedAt: moment,
});
const hubError = fc
  .record({
    code: fc.constantFrom(...(Object.keys(ERRORS) as ErrorCode[])),
    message: longText,
    field: fc.option(text.filter((some) => some !== '')),
    limit: fc.option(text.filter((some) => some !== '')),
    retryAfterMs: fc.option(fc.integer({ min: 1, max: 0xffff_ffff })),
  })
  .map(
    ({ code, message, field, limit, retryAfterMs }) =>
      new HubError(code, message, {
        ...(field === null ? {} : { field }),
        ...(limit === null ? {} : { limit }),
        ...(retryAfterMs === null ? {} : { retryAfterMs }),
      }),
  );
const delivery = fc
  .record({
    attachment: uint32,
    lease: fc.option(leaseName, { nil: undefined }),
    attempt: uint16,
    acceptedMs: moment,
    isResult: flag,
    bytes,
  })
  .map((one) => ({ ...one, start: 0, end: one.bytes.length }));
const usage = fc.record({ held: uint32, repaid: uint32, wanted: uint32, tookMs: fc.double() });
const backlog = fc.record({ priority: fc.nat(4), since: moment, patienceMs: uint16, takesTurns: flag });

function op<T extends unknown[]>(
  name: string,
  ...values: { [K in keyof T]: fc.Arbitrary<T[K]> }
): fc.Arbitrary<Operation> {
  return fc.tuple(...(values as fc.Arbitrary<unknown>[])).map((inputs) => [name, ...inputs] as const);
}

const gatewayOperations = fc.array(
  fc.oneof(
    op('session', uint32, session),
    op('attach', uint32, attachment),
    op(
      'attach',
      uint32,
      fc.tuple(attachment, fc.constantFrom(1, 2)).map(([one, replayVersion]) => ({
        ...one,
        listener: false,
        replayVersion,
        taskIds: [],
        borrows: true,
      })),
    ),
    op(
      'attach',
      uint32,
      attachment.map((one) => ({
        ...one,
        listener: true,
        readsPayloadRefs: true,
        consumes: true,
        isInSession: true,
      })),
    ),
    op('detach', uint32, uint32),
    op('window', uint32, uint32, uint32),
    op('lend', uint32, uint32, uint32, flag),
    op('flow', uint32, fc.constantFrom(...Object.values(Flow))),
    op('reported', uint16, fc.integer({ min: 0, max: 2 ** 48 - 1 }), uint32),
    op('settle', uint32, uint32, bytes),
    op('extend', uint32, leaseName, uint32),
    op('progress', uint32, bytes),
    op('reconcile', uint32, uint16, uint32, leases),
    op('taken', uint32, uint32, uint32),
    op(
      'endSession',
      uint32,
      fc.constantFrom<SessionEnd>(
        GOODBYE,
        EXPIRED,
        { ...EXPIRED, connection: 'closed', silentMs: 0 },
        { ...EXPIRED, connection: 'silent', silentMs: 125_000 },
      ),
    ),
    op('moved', uint32),
  ),
  { maxLength: 12 },
);
const ownerOperations = fc.array(
  fc.oneof(
    op('deliver', uint32, delivery),
    op('reconciled', uint32, uint16, uint32),
    op('ended', uint32, leaseName),
    op('kept', uint32, leaseName),
    op('abort', uint32, leaseName, longText),
    op('progress', uint32, bytes),
    op('settled', uint32, uint32),
    op('refused', uint32, hubError),
    op('attached', uint32, uint32),
    op('replaced', uint32, uint32),
    op('ask', uint32, uint32, uint32, moment),
    op('usage', uint32, uint32, usage),
    op('backlog', uint16, longText, fc.option(backlog, { nil: undefined })),
  ),
  { maxLength: 12 },
);

/** Calls the writer like production code: embedded messages are ranges within larger buffers. */
function write(inputs: readonly Operation[], ops: object): void {
  for (const [name, ...values] of inputs) {
    const last = values.at(-1);
    const call =
      last instanceof Uint8Array
        ? [
            ...values.slice(0, -1),
            Buffer.concat([Buffer.from('ab'), last, Buffer.from('c')]),
            2,
            2 + last.length,
          ]
        : values;
    (ops as Record<string, (...values: unknown[]) => void>)[name]!.apply(ops, call);
  }
}

/** A visitor that records its calls as the plain values that were written. */
function recorder<Visitor>(into: Operation[]): Visitor {
  const toOperation = (name: string, values: unknown[]): Operation => {
    const at = values.findIndex((value) => Buffer.isBuffer(value));
    if (at < 0) return [name, ...values.map(plain)];
    const [body, start, end] = values.slice(at) as [Buffer, number, number];
    const view = new Uint8Array(body.subarray(start, end));
    return [name, ...values.slice(0, at).map(plain), view];
  };
  return new Proxy(
    {},
    {
      get:
        (_, name: string) =>
        (...values: unknown[]) =>
          into.push(toOperation(name, values)),
    },
  ) as Visitor;
}

function plain(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(plain);
  if (value instanceof Delivery) {
    const body = new Uint8Array(value.bytes.subarray(value.start, value.end));
    return { ...value, lease: plain(value.lease), bytes: body, start: 0, end: body.length };
  }
  return value instanceof Lease ? { ...value } : value;
}

interface Side {
  readonly name: string;
  readonly inputs: fc.Arbitrary<Operation[]>;
  readonly encode: (inputs: readonly Operation[]) => Buffer;
  readonly decode: (bytes: Uint8Array, start: number, end: number, into: Operation[]) => void;
}

const SIDES: readonly Side[] = [
  {
    name: 'a gateway broker',
    inputs: gatewayOperations,
    encode(inputs) {
      const writer = new ByteWriter(64);
      write(inputs, new GatewayOps({ writer, touch() {} }));
      return writer.take();
    },
    decode(from, start, end, into) {
      new GatewayOpsReader().read(from, start, end, recorder<GatewayVisitor>(into));
    },
  },
  {
    name: 'an owner',
    inputs: ownerOperations,
    encode(inputs) {
      const writer = new ByteWriter(64);
      write(inputs, new OwnerOps({ writer, touch() {} }));
      return writer.take();
    },
    decode(from, start, end, into) {
      new OwnerOpsReader().read(from, start, end, recorder<OwnerVisitor>(into));
    },
  },
];

/** Returns `read`, or the code of the error. */
function attempt(reading: () => void): string {
  try {
    reading();
    return 'read';
  } catch (error) {
    return error instanceof HubError ? error.code : String(error);
  }
}

describe.each(SIDES)('the operations of $name', ({ inputs, encode, decode }) => {
  test('operations survive the round trip at any offset', () => {
    fc.assert(
      fc.property(inputs, bytes, bytes, (ops, before, after) => {
        const encoded = encode(ops);
        const around = Buffer.concat([before, encoded, after]);
        const read: Operation[] = [];
        decode(around, before.length, before.length + encoded.length, read);
        expect(read).toEqual(ops);
      }),
    );
  });

  test('truncated input is refused after its complete operations, and nothing beyond its end is read', () => {
    fc.assert(
      fc.property(inputs, (ops) => {
        const encoded = encode(ops);
        fc.pre(encoded.length < 600);
        const whole = new Set(ops.map((_, count) => encode(ops.slice(0, count)).length));
        for (let end = 0; end < encoded.length; end++) {
          const read: Operation[] = [];
          expect(attempt(() => decode(encoded, 0, end, read))).toBe(whole.has(end) ? 'read' : 'corrupt');
          expect(read.length).toBeLessThan(ops.length);
        }
        const half: Operation[] = [];
        attempt(() => decode(encoded, 0, encoded.length >> 1, half));
        expect(half).toEqual(ops.slice(0, half.length));
      }),
      { numRuns: 20 },
    );
  });

  test('corrupted input is refused, or read as other operations', () => {
    const damaged = fc.oneof(
      fc.uint8Array({ maxLength: 200 }),
      fc.tuple(inputs, fc.nat(), fc.nat(255)).map(([ops, at, byte]) => {
        const encoded = encode(ops);
        if (encoded.length > 0) encoded[at % encoded.length] = byte;
        return encoded;
      }),
    );
    fc.assert(
      fc.property(damaged, (from) => {
        expect(['read', 'corrupt']).toContain(attempt(() => decode(from, 0, from.length, [])));
      }),
      { numRuns: 1000 },
    );
  });

  test('an unknown operation is refused', () => {
    for (const kind of [0, 16, 255])
      expect(attempt(() => decode(Buffer.alloc(100, kind), 0, 100, []))).toBe('corrupt');
  });
});
