import { create, fromBinary, toBinary } from '@bufbuild/protobuf';
import { Client, credentials } from '@grpc/grpc-js';
import { asBuffer } from '../../../src/wire/codec/bytes.ts';
import {
  EventBus,
  PublishTaskRequestSchema,
  SubscribeToTasksRequestSchema,
  TaskMessageSchema,
} from '../../../src/wire/gen/eventbus/eventbus_pb.ts';
import { serviceDefinition } from '../../../src/wire/native/service.ts';
import { CALL } from '../bare/method.ts';
import type { LoadResult, Span } from './meter.ts';
import { Meter } from './meter.ts';

export const { publishTask, subscribeToTasks } = serviceDefinition(EventBus, [
  'publishTask',
  'subscribeToTasks',
]);
/** The length of a task id, which is a zero-padded number. */
export const DIGITS = 12;
/** The offset of the id in a delivered task. */
export const DELIVERED = 2;
const ID_PLACEHOLDER = '#'.repeat(DIGITS);
const RESPONDER = 'responder';
/** How long deliveries may take after the last publish, in milliseconds. */
const DRAIN_MS = 10_000;

/** Unary publishes. Each caller waits for the answer before its next call. */
export interface BusLoad extends Span {
  readonly port: number;
  /** The number of callers. */
  readonly concurrency: number;
  /** The number of connections that they share. */
  readonly connections: number;
}

/** The result of a load, with the delivery counts of all accepted tasks. */
export interface BusLoadResult extends LoadResult {
  readonly accepted: number;
  readonly delivered: number;
  /** Tasks that were accepted, and never delivered. */
  readonly lost: number;
}

/** Publishes to the event bus, while a subscriber in the same process receives the tasks. */
export async function busLoad(load: BusLoad): Promise<BusLoadResult> {
  const client = channel(load.port);
  const seen = new Set<number>();
  const { path, requestSerialize, responseDeserialize } = subscribeToTasks;
  const stream = client.makeServerStreamRequest(path, requestSerialize, responseDeserialize, subscription());
  stream.on('data', (message: Buffer) =>
    seen.add(Number(message.toString('latin1', DELIVERED, DELIVERED + DIGITS))),
  );
  stream.on('error', () => {});
  // Gives the subscription time to become active.
  await new Promise((resolve) => setTimeout(resolve, 500));
  const { done, accepted } = await calls(load, publishTask);
  const lost = (): number => accepted.filter((number) => !seen.has(number)).length;
  for (let waited = 0; waited < DRAIN_MS && lost() > 0; waited += 100) {
    await new Promise((resolve) => setTimeout(resolve, 100));
  }
  stream.cancel();
  client.close();
  return { ...done, accepted: accepted.length, delivered: seen.size, lost: lost() };
}

/** Makes the calls of {@link busLoad} against the bare server. */
export async function bareCallLoad(load: BusLoad): Promise<LoadResult> {
  return (await calls(load, CALL)).done;
}

async function calls(
  load: BusLoad,
  { path, requestSerialize, responseDeserialize }: typeof CALL,
): Promise<{ done: LoadResult; accepted: number[] }> {
  const meter = new Meter(load);
  const { template, place } = requestTemplate();
  const accepted: number[] = [];
  const clients = Array.from({ length: load.connections }, () => channel(load.port));
  let made = 0;
  const caller = async (client: Client): Promise<void> => {
    while (!meter.over) {
      const number = ++made;
      const request = Buffer.from(template);
      request.write(String(number).padStart(DIGITS, '0'), place, 'latin1');
      await new Promise<void>((resolve, reject) => {
        client.makeUnaryRequest(path, requestSerialize, responseDeserialize, request, (error) => {
          if (error) return reject(error);
          accepted.push(number);
          meter.add(1);
          resolve();
        });
      });
    }
  };
  meter.start();
  const callers = Array.from({ length: load.concurrency }, (_, index) =>
    caller(clients[index % clients.length]!),
  );
  const done = await meter.done;
  await Promise.all(callers);
  for (const client of clients) client.close();
  return { done, accepted };
}

function channel(port: number): Client {
  return new Client(`127.0.0.1:${port}`, credentials.createInsecure(), {
    'grpc.use_local_subchannel_pool': 1,
  });
}

/** The request of the subscriber. */
export function subscription(): Buffer {
  return asBuffer(
    toBinary(SubscribeToTasksRequestSchema, create(SubscribeToTasksRequestSchema, { agentId: RESPONDER })),
  );
}

/** A typical event bus request, and the offset of its task id. */
export function requestTemplate(): { readonly template: Buffer; readonly place: number } {
  const task = create(TaskMessageSchema, {
    taskId: ID_PLACEHOLDER,
    taskType: 'summarize',
    requesterAgentId: 'requester',
    responderAgentId: RESPONDER,
    parameters: { text: 'the quick brown fox jumps over the lazy dog', sentences: 3 },
    createdAt: { seconds: 1_800_000_000n, nanos: 0 },
  });
  const bytes = toBinary(PublishTaskRequestSchema, create(PublishTaskRequestSchema, { task }));
  if (fromBinary(PublishTaskRequestSchema, bytes).task?.taskId !== ID_PLACEHOLDER)
    throw new Error('the request template does not decode to its task id');
  const template = asBuffer(bytes);
  return { template, place: template.indexOf(ID_PLACEHOLDER) };
}
