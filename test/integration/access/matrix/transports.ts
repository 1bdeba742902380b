import { text as readText } from 'node:stream/consumers';
import type { DescMethod } from '@bufbuild/protobuf';
import { create, fromBinary, toBinary, toJson } from '@bufbuild/protobuf';
import { Metadata, status as codes } from '@grpc/grpc-js';
import { pathOf } from '../../../../src/wire/native/service.ts';
import type { Status } from './call.ts';
import { Call } from './call.ts';
import type { Aim } from './operation.ts';
import type { Shape } from './shapes.ts';
import { messageShape } from './shapes.ts';

type Json = ReturnType<typeof JSON.parse>;

const STATUSES = new Map<number, Status>([
  [codes.UNAUTHENTICATED, 401],
  [codes.PERMISSION_DENIED, 403],
  [codes.NOT_FOUND, 404],
  [codes.RESOURCE_EXHAUSTED, 429],
]);

/** Sends one message to any gRPC method. The client's side stays open if the server's streams too. */
export function grpcBytes(
  { world, headers }: Aim,
  { path, request, staysOpen = false }: { path: string; request: Uint8Array; staysOpen?: boolean },
  receive: (call: Call, response: Buffer) => void,
): Call {
  const call = new Call(Buffer.from(request).toString());
  const same = (bytes: Buffer): Buffer => bytes;
  const stream = world.hub.client.makeBidiStreamRequest(path, same, same, Metadata.fromHttp2Headers(headers));
  stream.on('metadata', () => call.open());
  stream.on('data', (response: Buffer) => receive(call, response));
  stream.on('error', ({ code, details, metadata }: Json) => {
    if (code === codes.CANCELLED) return;
    call.add({ trailers: Object.values(metadata.getMap()).map(String) });
    call.fail(STATUSES.get(code) ?? 'failed', details);
  });
  stream.on('end', () => call.end()).on('error', () => call.end());
  stream.write(Buffer.from(request));
  if (!staysOpen) stream.end();
  call.send = (message) => void stream.write(Buffer.from(message));
  call.close = () => stream.cancel();
  return call;
}

/** Calls a method that has a descriptor. A refusal inside a response counts as the status. */
export function grpc(aim: Aim, method: DescMethod, request: object): Call {
  const { input, output, methodKind } = method;
  const sent = { path: pathOf(method), request: toBinary(input, create(input, request as never)) };
  return grpcBytes(aim, { ...sent, staysOpen: methodKind === 'bidi_streaming' }, (call, bytes) => {
    const value = toJson(output, fromBinary(output, bytes), { useProtoFieldName: true });
    JSON.stringify(value, (key, inner) => {
      const refusal = key === 'refused' && Array.isArray(inner) ? inner[0] : key === 'refusal' && inner;
      if (refusal) call.fail(STATUSES.get(refusal.code) ?? 'failed', refusal.message);
      if (inner === 'CANCEL_OUTCOME_NOT_FOUND') call.fail(404, inner);
      return inner;
    });
    call.add(value, messageShape(output));
  });
}

/** An HTTP request. */
export interface Request {
  readonly method: string;
  readonly path: string;
  readonly body?: unknown;
  readonly headers?: Readonly<Record<string, string>>;
  /** The shape of a JSON response by its status, or of a server-sent event by its name. */
  readonly shapeOf?: (statusOrEvent: string) => Shape | undefined;
  /** Finds an error inside a response with the status 200. */
  readonly errorIn?: (value: Json) => readonly [Status, string] | undefined;
}

/** Sends a request, and collects its JSON, its server-sent events or its text. */
export function http({ world, headers: credentials }: Aim, request: Request): Call {
  const { method, path, body, shapeOf, errorIn } = request;
  const [call, abort] = [new Call(JSON.stringify(request)), new AbortController()];
  const type = typeof body === 'string' ? 'text/plain' : 'application/json';
  const headers = { ...credentials, ...(body !== undefined && { 'content-type': type }), ...request.headers };
  const sent = body === undefined ? {} : { body: typeof body === 'string' ? body : JSON.stringify(body) };
  const add = (value: Json, statusOrEvent: string): void => {
    const error = errorIn?.(value);
    if (error) call.fail(...error);
    call.add(value, shapeOf?.(statusOrEvent));
  };
  const receive = async (): Promise<void> => {
    const response = await world.http.open(path, { method, headers, signal: abort.signal, ...sent });
    const { statusCode: code = 0, headers: received } = response;
    call.add({ headers: received });
    if (received['content-type']?.startsWith('text/event-stream')) {
      call.open();
      let rest = '';
      for await (const chunk of response.setEncoding('utf8')) {
        const events = (rest + chunk).split('\n\n');
        rest = events.pop()!;
        for (const event of events) {
          const [data, name = ''] = [/^data: (.*)$/m, /^event: (.*)$/m].map((line) => line.exec(event)?.[1]);
          add(data ? JSON.parse(data) : { comment: event }, name);
        }
      }
      return;
    }
    const text = await readText(response);
    const value = received['content-type']?.includes('json') ? JSON.parse(text) : { text };
    if (code >= 400) {
      const status = [...STATUSES.values()].find((one) => one === code) ?? 'failed';
      call.fail(status, value.detail ?? value.error?.message ?? text);
    }
    add(value, String(code));
  };
  receive()
    .catch((error: Error) => abort.signal.aborted || call.fail('failed', error.message))
    .finally(() => call.end());
  call.close = () => void (call.hasEnded || abort.abort());
  return call;
}

/** The URL of a webhook, whose requests are added to a call until it is complete. */
export function webhook({ world }: Aim): { url: string; feeding(call: Call): Call } {
  const path = `/${world.nextNumber()}`;
  const feed = async (call: Call): Promise<void> => {
    for (;;) call.add(JSON.parse((await world.receiver.answer(path)).body));
  };
  return { url: world.receiver.origin + path, feeding: (call) => (void feed(call), call) };
}
