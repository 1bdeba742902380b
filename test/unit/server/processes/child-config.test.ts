import { expect, test } from '@jest/globals';
import { configSchema } from '../../../../src/config/schema.ts';
import { childConfig } from '../../../../src/server/processes/child-config.ts';

const GIB = 2 ** 30;

function config(more: object = {}) {
  return configSchema(4 * GIB).parse({
    workers: '4',
    service: { name: 'pod-0' },
    data: { log: 'jetstream' },
    limits: { memoryHighWaterBytes: '2GiB' },
    grpc: { port: '50051', maxBufferBytes: '1GiB' },
    ...more,
  });
}

test('each child process is a broker with its own name', () => {
  expect(childConfig(config(), 3).config).toMatchObject({ workers: 1, service: { name: 'pod-0.w3' } });
});

test('memory limits are divided among the children, and other limits apply to each', () => {
  const { limits, grpc, http } = childConfig(config(), 1).config;
  expect(limits.memoryHighWaterBytes).toBe(GIB / 2);
  expect(grpc.maxBufferBytes).toBe(GIB / 4);
  expect(http.apiMaxBufferBytes).toBe(config().http.apiMaxBufferBytes / 4);
  expect(limits.sessions).toBe(config().limits.sessions);
});

test('each child has its own port after the shared one, if brokers have an address', () => {
  const advertised = config({ cluster: { address: 'pod-0.brokers.svc:50051' } });
  expect(childConfig(advertised, 2)).toMatchObject({
    ownPort: 50_053,
    config: { cluster: { address: 'pod-0.brokers.svc:50053' }, grpc: { port: 50_051 } },
  });
  expect(childConfig(config({ cluster: { address: '[::1]:7001' } }), 1).config.cluster.address).toBe(
    '[::1]:7002',
  );
  const quiet = childConfig(config(), 2);
  expect(quiet.ownPort).toBeUndefined();
  expect(quiet.config.cluster.address).toBeUndefined();
});
