import { create, toBinary } from '@bufbuild/protobuf';
import type { Api } from '../../api/api.ts';
import type { Client } from '../../api/client.ts';
import type { Batch, PublishOutcome } from '../../api/tasks/publisher.ts';
import { refusalOf, statusOf } from '../../obs/internal-errors.ts';
import { HubError } from '../../std/errors.ts';
import type { ServerCall } from '../../transport/grpc/call.ts';
import type { Service } from '../../transport/grpc/server.ts';
import type { Implementation } from '../../transport/grpc/service.ts';
import { streaming, unary } from '../../transport/grpc/service.ts';
import { asBuffer } from '../../wire/codec/bytes.ts';
import { Scanner } from '../../wire/codec/scanner.ts';
import { Broker, PublishResponseSchema } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { addIndexes, Ranges } from '../../wire/native/client-frame.ts';
import { serviceDefinition } from '../../wire/native/service.ts';

/** The service `agenthub.v1.Broker`. `Connect` and `Publish` pass tasks on without decoding them. */
export function brokerService(api: Api): Service {
  const implementation: Implementation<typeof Broker, 'connect' | 'publish'> = {
    connect: streaming(api, connect),
    publish: unary(api, publish),
    getTask: unary(api, (client, request) => client.getTask(request)),
    cancelTask: unary(api, (client, request) => client.cancelTask(request)),
    listTasks: unary(api, (client, request) => client.listTasks(request)),
    watchTasks: unary(api, (client, request) => client.watchTasks(request)),
    locate: unary(api, (client, request) => client.locate(request)),
    describeCluster: unary(api, (client, request) => client.describeCluster(request)),
  };
  return { definition: serviceDefinition(Broker, ['connect', 'publish']), implementation };
}

function connect(client: Client, call: ServerCall<Buffer, Buffer>): void {
  const session = client.openSession({
    peer: call.getPeer(),
    get busy() {
      return call.writableLength > 0;
    },
    write: (frame): boolean => call.write(frame, () => session.drained()),
    end: (error) => (error ? call.fail(statusOf(error)) : call.end()),
    pause: () => call.pause(),
    resume: () => call.resume(),
  });
  call.on('data', (frame) => {
    try {
      session.receive(frame);
    } catch (error) {
      call.fail(statusOf(error));
    }
  });
  call.on('end', () => {
    session.closed();
    call.end();
  });
  call.on('close', () => session.closed());
}

function publish(client: Client, request: Buffer, { metadata }: ServerCall<Buffer, Buffer>): Promise<Buffer> {
  return new Promise((resolve) => {
    client.publish({ ...readPublishRequest(request), metadata }, (outcome) =>
      resolve(writePublishResponse(outcome)),
    );
  });
}

function readPublishRequest(bytes: Buffer): Batch {
  const scanner = new Scanner();
  const tasks = new Ranges();
  let durability = 0;
  let checked: Set<number> | undefined;
  scanner.open(bytes, 0, bytes.length);
  while (scanner.next()) {
    if (scanner.field === 1) {
      scanner.expectBytes('tasks');
      tasks.add(scanner.start, scanner.stop);
    } else if (scanner.field === 2) durability = scanner.value;
    else if (scanner.field === 3) checked = addIndexes(scanner, checked);
  }
  if (tasks.count === 0) throw new HubError('invalid', 'tasks must not be empty', { field: 'tasks' });
  return { bytes, tasks, durability, checked };
}

function writePublishResponse({ durability, refused, details }: PublishOutcome): Buffer {
  const ack = { durability, refused: refused.map(({ index, error }) => refusalOf(index, error)), ...details };
  return asBuffer(toBinary(PublishResponseSchema, create(PublishResponseSchema, { ack })));
}
