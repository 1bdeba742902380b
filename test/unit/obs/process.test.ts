import { expect, test } from '@jest/globals';
import { NodeProcess } from '../../../src/obs/process.ts';
import { VirtualClock } from '../../support/clock.ts';

test('after one forced collection, freed buffers no longer count as external memory', () => {
  const probe = new NodeProcess(new VirtualClock());
  const buffers = Array.from({ length: 1000 }, () => Buffer.alloc(50_000));
  probe.collectGarbage();
  const before = probe.memory().external;
  buffers.length = 0;
  probe.collectGarbage();
  probe.close();
  expect(before - probe.memory().external).toBeGreaterThan(45_000_000);
});
