import { expect, test } from '@jest/globals';
import { LeaseTokens } from '../../../../src/api/sessions/lease-token.ts';
import type { LeaseId } from '../../../../src/wire/native/frames/lease.ts';
import { Lease, LEASE_BYTES, writeLease } from '../../../../src/wire/native/frames/lease.ts';
import fc from '../../../support/fast-check.ts';

const leases = fc.record({
  shard: fc.nat(1023),
  order: fc.nat(Number.MAX_SAFE_INTEGER),
  tag: fc.nat(0xffff_ffff),
  delivery: fc.nat(65_535),
  epoch: fc.nat(0xffff_ffff),
  slot: fc.nat(0xffff_ffff),
});

function bytesOf(lease: LeaseId): Buffer {
  const bytes = Buffer.alloc(LEASE_BYTES);
  writeLease(bytes, 0, lease);
  return bytes;
}

function read(bytes: Buffer): Lease {
  const lease = new Lease();
  lease.read(bytes, 0, bytes.length);
  return lease;
}

test('any broker with the secret unmasks a masked lease, by value and in place', () => {
  fc.assert(
    fc.property(leases, fc.string(), (lease, session) => {
      const sealed = bytesOf(new LeaseTokens('secret', session).maskLease(lease));
      const elsewhere = new LeaseTokens('secret', session);
      const opened = read(sealed);
      elsewhere.unmask(opened);
      expect(bytesOf(opened)).toEqual(bytesOf(lease));
      const whole = Buffer.concat([Buffer.alloc(3), sealed, Buffer.alloc(2)]);
      elsewhere.unmaskInPlace(whole, 3, 3 + LEASE_BYTES, new Lease());
      expect(whole).toEqual(Buffer.concat([Buffer.alloc(3), bytesOf(lease), Buffer.alloc(2)]));
    }),
  );
});

test('a lease of another session, task or delivery unmasks to a different tag', () => {
  const seal = new LeaseTokens('secret', 'one');
  const mine = { shard: 1, order: 70_000, tag: 0x1234_5678, delivery: 1, epoch: 1, slot: 3 };
  const { tag } = seal.maskLease(mine);
  const tagOf = (by: LeaseTokens, change: object): number => {
    const lease = read(bytesOf({ ...mine, tag, ...change }));
    by.unmask(lease);
    return lease.tag;
  };
  expect(tagOf(seal, {})).toBe(mine.tag);
  expect(tagOf(new LeaseTokens('secret', 'two'), {})).not.toBe(mine.tag);
  expect(tagOf(new LeaseTokens('another', 'one'), {})).not.toBe(mine.tag);
  expect(tagOf(seal, { order: mine.order + 1 })).not.toBe(mine.tag);
  expect(tagOf(seal, { order: mine.order + 2 ** 40 })).not.toBe(mine.tag);
  expect(tagOf(seal, {})).toBe(mine.tag);
  expect(tagOf(seal, { delivery: 2 })).not.toBe(mine.tag);
});

test('lease masking is stable across versions, because clients keep their leases during an upgrade', () => {
  const seal = new LeaseTokens('secret', 'one');
  const tags = [70_000, 2 ** 40 + 70_000, Number.MAX_SAFE_INTEGER].map(
    (order) => seal.maskLease({ shard: 1, order, tag: 0x1234_5678, delivery: 1, epoch: 1, slot: 3 }).tag,
  );
  expect(tags).toEqual([3923906565, 1298984303, 2482550126]);
});

test('a malformed lease is refused and left unchanged', () => {
  const bytes = Buffer.alloc(5, 1);
  expect(() => new LeaseTokens('secret', 'one').unmaskInPlace(bytes, 0, 5, new Lease())).toThrow('24 bytes');
  expect(bytes).toEqual(Buffer.alloc(5, 1));
});
