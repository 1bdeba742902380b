/** A grpc-js server that only forwards `PublishTask` to one subscriber, and checks and stores nothing. Its argument is the port. */
import { Server, ServerCredentials } from '@grpc/grpc-js';
import { partOf } from '../../../../src/wire/eventbus/request.ts';
import { EventBus } from '../../../../src/wire/gen/eventbus/eventbus_pb.ts';
import { serviceDefinition } from '../../../../src/wire/native/service.ts';

/** A serialized `PublishResponse`. */
const SUCCESS = Buffer.of(0x08, 1);

let subscriber;
const server = new Server({ 'grpc.enable_channelz': 0 });
server.addService(serviceDefinition(EventBus, ['publishTask', 'subscribeToTasks']), {
  subscribeToTasks: (call) => (subscriber = call),
  publishTask({ request }, respond) {
    subscriber.write(partOf(request, 'task'));
    respond(null, SUCCESS);
  },
});
server.bindAsync(`127.0.0.1:${process.argv[2]}`, ServerCredentials.createInsecure(), (error) => {
  if (error) throw error;
});
