import { expect, test } from '@jest/globals';
import { grpcHealth } from '../../../../src/frontend/ops/grpc-health.ts';
import type { Handler } from '../../../../src/transport/grpc/call.ts';
import { TestCall } from '../../../support/clients/call.ts';

test('watching an unknown service retains no listener', () => {
  const [service] = grpcHealth({ watchReadiness: (listener) => listener(true) }, ['agenthub.v1.Broker']);
  const watch = service!.implementation['watch'] as Handler<unknown, unknown>;
  const watched = (name: string): { said: unknown[]; listeners: number } => {
    const call = new TestCall({ service: name }).to(watch);
    return { said: call.written.map(({ message }) => message), listeners: call.listenerCount('cancelled') };
  };
  expect(watched('agenthub.v1.Broker')).toEqual({ said: [{ status: 'SERVING' }], listeners: 1 });
  expect(watched('made up')).toEqual({ said: [{ status: 'SERVICE_UNKNOWN' }], listeners: 0 });
});
