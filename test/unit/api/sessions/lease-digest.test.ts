import { expect, test } from '@jest/globals';
import { LeaseDigest } from '../../../../src/api/sessions/lease-digest.ts';

const IN_TRANSIT = [2, 4, 8, 16, 32, 64, 128, 256, 512, 1024, 2048];

test.each([
  ['equal digests', [0, 0, 0], []],
  ['a lease that the client lacks', [1, 1, 1, 1], [1, 3]],
  ['a lease that was in transit once', [1, 0, 1, 0], []],
  ['other leases in transit at each heartbeat', IN_TRANSIT, [9]],
])('with %s, the client is asked for its list at the expected heartbeats', (_, missing, expected) => {
  const digest = new LeaseDigest();
  digest.add(0x8000_0000);
  const asked = missing.flatMap((hash, index) => {
    if (hash !== 0) digest.add(hash);
    const disagrees = digest.disagrees(1, 0x8000_0000);
    if (hash !== 0) digest.remove(hash);
    return disagrees ? [index] : [];
  });
  expect(asked).toEqual(expected);
});
