import { create, toBinary } from '@bufbuild/protobuf';
import type { Api } from '../../api/api.ts';
import type { Client } from '../../api/client.ts';
import type { SessionStream } from '../../api/sessions/backpressure.ts';
import type { Batch, PublishOutcome } from '../../api/tasks/publisher.ts';
import { refusalOf, statusOf } from '../../obs/internal-errors.ts';
import type { Clock } from '../../std/clock.ts';
import { HubError } from '../../std/errors.ts';
import type { ServerCall } from '../../transport/grpc/call.ts';
import type { Service } from '../../transport/grpc/server.ts';
import type { Implementation } from '../../transport/grpc/service.ts';
import { streaming, unary } from '../../transport/grpc/service.ts';
import { responderOf } from '../../transport/grpc/streams.ts';
import { asBuffer } from '../../wire/codec/bytes.ts';
import { Scanner } from '../../wire/codec/scanner.ts';
import type { GetTaskRequest, GetTaskResponse } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import {
  Broker,
  PublishResponseSchema,
  ReadEventsRequestSchema,
  ReadJournalRequestSchema,
  RerunTaskResponseSchema,
} from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { addIndexes, Ranges } from '../../wire/native/frames/client-frame.ts';
import { BROKER_HEADER } from '../../wire/native/broker-liveness.ts';
import { serviceDefinition } from '../../wire/native/service.ts';
import { decode } from '../../wire/codec/decode.ts';
import { inlineResult, READS_PAYLOAD_REFS } from '../../wire/native/tasks/payload-ref.ts';
import { CallTransport } from './call-transport.ts';
import { EventStreamsCall } from './event-streams-call.ts';

/** The methods that pass tasks and events on without decoding them. */
const UNDECODED = ['connect', 'publish', 'readEvents', 'readEventStreams', 'readJournal'] as const;

/** The service `agenthub.v1.Broker`. */
export function brokerService(api: Api, clock: Clock): Service {
  const implementation: Implementation<typeof Broker, (typeof UNDECODED)[number]> = {
    connect: streaming(api, connect),
    publish: unary(api, publish),
    getTask: unary(api, getTask),
    getTaskTree: unary(api, (client, request) => client.getTaskTree(request)),
    cancelTask: unary(api, (client, request) => client.cancelTask(request)),
    listTasks: unary(api, (client, request) => client.listTasks(request)),
    watchTasks: unary(api, (client, request) => client.watchTasks(request)),
    readEvents: streaming(api, (client, call) => {
      nameBroker(call, api);
      readEvents(client, call);
    }),
    readEventStreams: streaming(api, (client, call) => {
      nameBroker(call, api);
      new EventStreamsCall(client, call, clock).serve();
    }),
    readJournal: unary(api, readJournal),
    readWaitEnds: unary(api, (client, request) => client.readWaitEnds(request)),
    reserveCost: unary(api, (client, request) => client.reserveCost(request)),
    wakeTask: unary(api, (client, request) => client.wakeTask(request)),
    rerunTask: unary(api, async (client, request) =>
      create(RerunTaskResponseSchema, await client.rerunTask(request)),
    ),
    runSchedule: unary(api, (client, request) => client.runSchedule(request)),
    sendInput: unary(api, (client, request) => client.sendInput(request)),
    searchTasks: unary(api, (client, request) => client.searchTasks(request)),
    getCost: unary(api, (client, request) => client.getCost(request)),
    locate: unary(api, (client, request) => client.locate(request)),
    describeCluster: unary(api, (client, request) => client.describeCluster(request)),
  };
  return { definition: serviceDefinition(Broker, UNDECODED), implementation };
}

function connect(client: Client, call: ServerCall<Buffer, Buffer>): void {
  const session: SessionStream = client.openSession(new CallTransport(call, () => session.drained()));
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

/** A unary call has no `Hello`, so a header says whether the client can download a large result. */
async function getTask(
  client: Client,
  request: GetTaskRequest,
  { metadata }: Pick<ServerCall, 'metadata'>,
): Promise<GetTaskResponse> {
  const response = await client.getTask(request);
  if (!response.result || metadata.get(READS_PAYLOAD_REFS).length > 0) return response;
  return { ...response, result: inlineResult(response.result) };
}

/** At once, so that a reader also learns of a broker that can only refuse its calls. */
function nameBroker(call: ServerCall<Buffer, Buffer>, { brokerId }: Api): void {
  call.responseHeader = [BROKER_HEADER, encodeURIComponent(brokerId)];
  call.start();
}

function readEvents(client: Client, call: ServerCall<Buffer, Buffer>): void {
  const request = decode(ReadEventsRequestSchema, call.request);
  const closed = new AbortController();
  call.on('close', () => closed.abort());
  const respond = responderOf(call);
  const send = async (): Promise<void> => {
    // The next page is read when this one has reached the socket, so a slow client makes the broker buffer nothing.
    for await (const { bytes } of client.events(request, closed.signal)) await respond(bytes);
    call.end();
  };
  send().catch((error: unknown) => call.fail(statusOf(error)));
}

/** A page has the same fields as a `ReadJournalResponse`. */
async function readJournal(client: Client, request: Buffer): Promise<Buffer> {
  return (await client.readJournal(decode(ReadJournalRequestSchema, request))).bytes;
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
