import { expect, test } from '@jest/globals';
import type { Broker } from '../../../../src/broker/broker.ts';
import { grpcHealth } from '../../../../src/frontend/ops/grpc-health.ts';
import type { Handler } from '../../../../src/transport/grpc/call.ts';
import { TestCall } from '../../../support/call.ts';

test('nothing is kept for who watches a service that does not exist', () => {
  const broker = { phase: 'ready', watch() {} } as unknown as Broker;
  const [service] = grpcHealth(broker, ['agenthub.v1.Broker']);
  const watch = service!.implementation['watch'] as Handler<unknown, unknown>;
  const watched = (name: string): { said: unknown[]; listeners: number } => {
    const call = new TestCall({ service: name }).to(watch);
    return { said: call.written.map(({ message }) => message), listeners: call.listenerCount('cancelled') };
  };
  expect(watched('agenthub.v1.Broker')).toEqual({ said: [{ status: 'SERVING' }], listeners: 1 });
  expect(watched('made up')).toEqual({ said: [{ status: 'SERVICE_UNKNOWN' }], listeners: 0 });
});
