import type { IncomingHttpHeaders, ServerHttp2Stream } from 'node:http2';
import { constants } from 'node:http2';
import type { ServerInterceptingCallInterface } from '@grpc/grpc-js';
import { ServerInterceptingCall } from '@grpc/grpc-js';
import type { Clock } from '../../std/clock.ts';

/** Node.js applies this limit to each field. It limits their sum only with a setting that grpc-js does not offer. */
const MAX_HEADER_BYTES = 64 * 1024;
const NOT_PRINTABLE_ASCII = /[^ -~]/;
const UNIT_MS: Readonly<Record<string, number>> = { H: 3_600_000, M: 60_000, S: 1000 };

/** Whether the names and values together exceed the limit. Node.js decodes them as Latin-1. */
export function exceedsHeaderLimit(rawHeaders: readonly string[]): boolean {
  return rawHeaders.reduce((bytes, text) => bytes + text.length, 0) > MAX_HEADER_BYTES;
}

/** Changes the headers that grpc-js would misread. `rawHeaders` has their names and values in turn, and is much faster to scan. */
export function correctHeaders(headers: IncomingHttpHeaders, rawHeaders: readonly string[]): void {
  const { 'grpc-timeout': timeout } = headers;
  if (timeout !== undefined && overflows(String(timeout))) delete headers['grpc-timeout'];
  if (!rawHeaders.some((text, index) => index % 2 === 1 && NOT_PRINTABLE_ASCII.test(text))) return;
  // grpc-js drops such headers silently, which would let a client hide the header that reveals its proxy.
  for (const [name, value] of Object.entries(headers))
    if (typeof value === 'string') headers[name] = value.replace(new RegExp(NOT_PRINTABLE_ASCII, 'g'), '?');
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

/**
 * Whether a `grpc-timeout` is about 25 days or more, which some clients send to mean "never". grpc-js converts it to a
 * 32-bit integer, and may find that the deadline has passed.
 */
function overflows(timeout: string): boolean {
  const [, amount, unit = ''] = /^(\d+)([HMS])$/.exec(timeout) ?? [];
  return amount !== undefined && Number(amount) * UNIT_MS[unit]! >= 2 ** 31;
}
