import { once } from 'node:events';
import { connect } from 'node:http2';
import { create, toBinary } from '@bufbuild/protobuf';
import type { MessageInitShape } from '@bufbuild/protobuf';
import { expect, test } from '@jest/globals';
import type { AccessControl } from '../../../../src/auth/access-control.ts';
import type { NativeOptions } from '../../../../src/frontend/native/broker-service.ts';
import { BrokerService } from '../../../../src/frontend/native/broker-service.ts';
import { Broker } from '../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { ClientFrameSchema } from '../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { pathOf, serviceDefinition } from '../../../../src/wire/native/service.ts';
import { ANYBODY } from '../../../support/admission.ts';
import { TestCall } from '../../../support/call.ts';
import { grpcPort } from '../../../support/grpc-port.ts';
import { grpcMessage } from '../../../support/http2.ts';
import { until } from '../../../support/inbox.ts';
import { SimBrokers } from '../../../support/sim-brokers.ts';

function say(call: TestCall, frame: MessageInitShape<typeof ClientFrameSchema>): void {
  call.say(Buffer.from(toBinary(ClientFrameSchema, create(ClientFrameSchema, frame))));
}

test('while the log can not keep up, who publishes is not read, and everybody else is', () => {
  const world = new SimBrokers(1, { taskBytes: 4_000_000 });
  const [one] = world.start('a');
  const { broker, door: sessions } = one!;
  const door: Pick<AccessControl, 'admit'> = { admit: (_caller, done) => done(undefined, ANYBODY) };
  const options = { broker, clock: world.clock, door, sessions } as unknown as NativeOptions;
  const { connect } = new BrokerService(options).implementation();
  const [publisher, worker] = [new TestCall(), new TestCall()];
  for (const call of [publisher, worker]) {
    call.to(connect);
    say(call, { hello: { incarnation: 1 } });
  }
  const { append } = world.log;
  const held: (() => void)[] = [];
  world.log.append = (...call) => held.push(() => append.apply(world.log, call));
  const tasks = [{ to: 'clerk', payload: Buffer.alloc(3_900_000) }];
  for (let batch = 1n; batch < 20n; batch++) {
    say(publisher, { publish: [{ batch, tasks }] });
    say(worker, { heartbeat: {} });
    world.clock.advance(10);
  }
  expect([publisher.paused, worker.paused]).toEqual([true, false]);

  world.log.append = append;
  for (const write of held) write();
  world.clock.advance(100);
  expect(publisher.paused).toBe(false);
});

test('what a client says while its token is verified is not lost', async () => {
  const world = new SimBrokers(1);
  const [one] = world.start('a');
  const { broker, door: sessions } = one!;
  let admit: (() => void) | undefined;
  const door: Pick<AccessControl, 'admit'> = {
    admit: (_caller, done) => void (admit = () => done(undefined, ANYBODY)),
  };
  const options = { broker, clock: world.clock, door, sessions } as unknown as NativeOptions;
  const service = {
    definition: serviceDefinition(Broker, ['connect', 'publish']),
    implementation: new BrokerService(options).implementation(),
  };
  await using served = await grpcPort([service]);
  const client = connect(`http://127.0.0.1:${served.port}`);
  const call = client.request({
    ':method': 'POST',
    ':path': pathOf(Broker.method.connect),
    'content-type': 'application/grpc',
  });
  const hello = create(ClientFrameSchema, { hello: { incarnation: 1 } });
  call.write(grpcMessage(toBinary(ClientFrameSchema, hello)));
  await until(() => admit !== undefined);
  await new Promise((answered) => client.ping(answered));
  admit?.();
  const answer = once(call, 'data');
  world.clock.advance(10);
  expect(await answer).toHaveLength(1);
  client.destroy();
});
