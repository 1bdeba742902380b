import type { HubError } from '../../std/errors.ts';
import type { BoundedReader } from '../codec/bounded-reader.ts';
import { peerReader } from '../codec/bounded-reader.ts';
import { ByteWriter } from '../codec/bytes.ts';
import { readError, writeError } from './error-record.ts';

/**
 * The version of RPC messages between brokers, which are little-endian. A request is `u8 version | u32 start | u32 call
 * | caller | method`, then its body. A response is `u8 version | u32 start | u32 call | u8 failed`, then the error or
 * its body. Strings are preceded by their length in 32 bits.
 */
const VERSION = 1;
/** The first byte of a bundle. The messages follow, each preceded by its length in 32 bits. */
const BUNDLE = 2;

const writer = new ByteWriter();

/** Identifies an RPC at its caller: a random number chosen when the caller started, and a sequence number. */
export interface Call {
  readonly start: number;
  readonly call: number;
}

/** An RPC request from one broker to another. `request` is a view of the message. */
export interface PeerRequest extends Call {
  readonly caller: string;
  readonly method: string;
  readonly request: Buffer;
}

/** An RPC response. `response` is a view of the message, and empty if there is an error. */
export interface PeerResponse extends Call {
  readonly error: HubError | undefined;
  readonly response: Buffer;
}

/** Encodes an RPC request. */
export function encodePeerRequest(
  { start, call }: Call,
  caller: string,
  method: string,
  request: Uint8Array,
): Buffer {
  begin(start, call);
  writer.longText(caller);
  writer.longText(method);
  writer.bytes(request);
  return writer.take();
}

/** Encodes an RPC response. If there is an error, the body is omitted. */
export function encodePeerResponse(
  { start, call }: Call,
  error: HubError | undefined,
  response: Uint8Array,
): Buffer {
  begin(start, call);
  writer.u8(error ? 1 : 0);
  if (error) writeError(writer, error);
  else writer.bytes(response);
  return writer.take();
}

/** Decodes an RPC request. @throws HubError `corrupt` if the message is malformed, or has another version. */
export function decodePeerRequest(message: Uint8Array): PeerRequest {
  const reader = open(message, 'an RPC request');
  return {
    start: reader.u32(),
    call: reader.u32(),
    caller: reader.longText(),
    method: reader.longText(),
    request: rest(reader),
  };
}

/** Decodes an RPC response. @throws HubError `corrupt` if the message is malformed, or has another version. */
export function decodePeerResponse(message: Uint8Array): PeerResponse {
  const reader = open(message, 'an RPC response');
  const start = reader.u32();
  const call = reader.u32();
  const error = reader.u8() === 1 ? readError(reader) : undefined;
  return { start, call, error, response: rest(reader) };
}

/** Joins requests, or responses, into one message. A single one stays as it is. */
export function bundle(messages: readonly Buffer[]): Buffer {
  if (messages.length === 1) return messages[0]!;
  writer.u8(BUNDLE);
  for (const message of messages) {
    writer.u32(message.length);
    writer.bytes(message);
  }
  return writer.take();
}

/** The inverse of {@link bundle}. The results are views. @throws HubError `corrupt` if the bundle is truncated. */
export function unbundle(message: Buffer): Buffer[] {
  if (message[0] !== BUNDLE) return [message];
  const reader = peerReader('a bundle of RPC messages', message);
  const messages: Buffer[] = [];
  reader.u8();
  while (!reader.done) messages.push(message.subarray(reader.skip(reader.u32()), reader.at));
  return messages;
}

function begin(start: number, call: number): void {
  writer.u8(VERSION);
  writer.u32(start);
  writer.u32(call);
}

function open(message: Uint8Array, what: string): BoundedReader {
  const reader = peerReader(what, message);
  if (reader.u8() !== VERSION) throw reader.corrupt('has an unknown version');
  return reader;
}

function rest(reader: BoundedReader): Buffer {
  return reader.bytes.subarray(reader.at, reader.end);
}
