import type { IncomingHttpHeaders, ServerHttp2Stream } from 'node:http2';
import { constants } from 'node:http2';
import type { ServerInterceptingCallInterface } from '@grpc/grpc-js';
import { ServerInterceptingCall } from '@grpc/grpc-js';
import type { Clock } from '../../std/clock.ts';

/** Node.js applies this limit to each field. It limits their sum only with a setting that grpc-js does not offer. */
const MAX_HEADER_BYTES = 64 * 1024;

/** Whether the names and values together exceed the limit. Node.js decodes them as Latin-1. */
export function exceedsHeaderLimit(headers: IncomingHttpHeaders): boolean {
  let bytes = 0;
  for (const name in headers) bytes += name.length + String(headers[name]).length;
  return bytes > MAX_HEADER_BYTES;
}

/** Resets a call, as Node.js does for too many fields. The handler of the call never starts. */
export function refuseHeaders(
  call: ServerInterceptingCallInterface,
  stream: ServerHttp2Stream,
  clock: Clock,
): ServerInterceptingCall {
  // Node.js is still parsing the frames of the connection.
  clock.soon(() => stream.close(constants.NGHTTP2_ENHANCE_YOUR_CALM));
  return new ServerInterceptingCall(call, { start: (next) => next({ onReceiveMetadata: () => {} }) });
}
