import { expect, test } from '@jest/globals';
import type { StatusOptions } from '../../../../src/api/admin/status.ts';
import { BrokerStatus } from '../../../../src/api/admin/status.ts';
import { SimBrokers } from '../../../support/sim/fakes/sim-brokers.ts';

test('repeated drain requests notify each client only once', () => {
  const world = new SimBrokers(1);
  const [gateway] = world.start('a');
  const client = gateway!.connect({ hello: { incarnation: 1 } });
  const { drain } = new BrokerStatus({ broker: gateway!.broker, drainMs: 20_000 } as StatusOptions);
  const goAways = (): boolean[] => client.received.flatMap(({ goAway }) => goAway?.draining ?? []);
  for (let times = 0; times < 3; times++) {
    drain.start();
    world.clock.advance(100);
  }
  expect(goAways()).toEqual([true]);
  for (const change of [drain.cancel, drain.start]) {
    change();
    world.clock.advance(100);
  }
  expect(goAways()).toEqual([true, false, true]);
});
