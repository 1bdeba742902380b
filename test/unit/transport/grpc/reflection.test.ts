import { expect, test } from '@jest/globals';
import { reflection } from '../../../../src/transport/grpc/reflection.ts';
import type { Handler } from '../../../../src/transport/grpc/call.ts';
import { Broker } from '../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { TestCall } from '../../../support/clients/call.ts';

test('reflection reads no further request until the client has read the last response', () => {
  for (const { implementation } of reflection([Broker])) {
    const call = new TestCall().to(implementation['ServerReflectionInfo'] as Handler<unknown, unknown>);
    const listServices = (): void => call.send({ messageRequest: 'listServices', listServices: '*' });
    for (let times = 0; times < 10; times++) listServices();
    expect(call.written).toHaveLength(1);
    call.written[0]!.taken!();
    listServices();
    expect(call.written).toHaveLength(2);
  }
});
