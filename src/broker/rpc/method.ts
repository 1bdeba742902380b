import type { DescMessage, MessageShape } from '@bufbuild/protobuf';
import { toBinary } from '@bufbuild/protobuf';
import { z } from 'zod';
import { HubError } from '../../std/errors.ts';
import { decode } from '../../wire/codec/decode.ts';
import { parse } from '../../wire/documents/json.ts';

/** Converts values to and from the bytes that brokers send to each other. */
export interface Codec<T> {
  write(value: T): Uint8Array;
  /** Throws HubError if the bytes can't be read. */
  read(bytes: Buffer): T;
}

/** The definition of an RPC between brokers. */
export interface RpcMethod<Request, Response> {
  /** Must be the same on all brokers. */
  readonly name: string;
  readonly request: Codec<Request>;
  readonly response: Codec<Response>;
}

/** A request about one namespace. */
export interface Scoped<T> {
  /** '' is the default one. */
  readonly namespace: string;
  readonly request: T;
}

/**
 * Adds the namespace to requests: `0 | u8 length | namespace | request`. For the default namespace, a request is
 * unchanged. It never begins with 0, because protobuf has no field with that number.
 */
export function scoped<T>(codec: Codec<T>): Codec<Scoped<T>> {
  return {
    write({ namespace, request }) {
      const bytes = codec.write(request);
      if (namespace === '') return bytes;
      const name = Buffer.from(namespace);
      return Buffer.concat([Buffer.of(0, name.length), name, bytes]);
    },
    read(bytes) {
      if (bytes[0] !== 0) return { namespace: '', request: codec.read(bytes) };
      const start = 2 + (bytes[1] ?? 0);
      return { namespace: bytes.toString('utf8', 2, start), request: codec.read(bytes.subarray(start)) };
    },
  };
}

/** A protobuf message, unchanged. */
export function message<Desc extends DescMessage>(schema: Desc): Codec<MessageShape<Desc>> {
  return {
    write: (value) => toBinary(schema, value),
    read: (bytes) => decode(schema, bytes),
  };
}

/** A JSON document. Unknown properties are dropped, so adding one is a compatible change. */
export function json<T>(what: string, schema: z.ZodType<T>): Codec<T> {
  return {
    write: (value) => Buffer.from(JSON.stringify(value)),
    read(bytes) {
      const result = schema.safeParse(parse(what, bytes.toString()));
      if (result.success) return result.data;
      throw new HubError('invalid', `invalid ${what}: ${z.prettifyError(result.error)}`);
    },
  };
}

/** A string, as UTF-8. */
export const text: Codec<string> = {
  write: (value) => Buffer.from(value),
  read: (bytes) => bytes.toString(),
};

/** Bytes, unchanged. */
export const raw = {
  write: (value: Uint8Array): Uint8Array => value,
  read: (bytes: Buffer): Buffer => bytes,
};

/** An empty request or response. */
export const nothing: Codec<undefined> = { write: () => Buffer.alloc(0), read: () => undefined };

/** The RPC with the name and messages of a gRPC method. */
export function rpcMethodOf<I extends DescMessage, O extends DescMessage>(method: {
  readonly name: string;
  readonly input: I;
  readonly output: O;
}): RpcMethod<MessageShape<I>, MessageShape<O>> {
  const { name, input, output } = method;
  return { name, request: message(input), response: message(output) };
}

/** Like {@link rpcMethodOf}, with a namespace in the request. */
export function scopedRpcMethodOf<I extends DescMessage, O extends DescMessage>(method: {
  readonly name: string;
  readonly input: I;
  readonly output: O;
}): RpcMethod<Scoped<MessageShape<I>>, MessageShape<O>> {
  const rpc = rpcMethodOf(method);
  return { ...rpc, request: scoped(rpc.request) };
}
