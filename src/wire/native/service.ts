import { fromBinary, toBinary } from '@bufbuild/protobuf';
import type { DescMessage, DescMethod, DescService, MessageShape } from '@bufbuild/protobuf';
import type { MethodDefinition } from '@grpc/grpc-js';
import { HubError } from '../../std/errors.ts';
import { asBuffer } from '../codec/bytes.ts';
import { decode } from '../codec/decode.ts';
import { MessageValidator } from '../codec/validator.ts';

/** The requests of a method, or `Buffer` if it is one of `Raw`, whose bytes are passed through. */
export type RequestOf<
  Service extends DescService,
  Name extends keyof Service['method'],
  Raw,
> = Name extends Raw ? Buffer : MessageShape<Service['method'][Name]['input']>;

/** The responses of a method, or `Buffer` if it is one of `Raw`. */
export type ResponseOf<
  Service extends DescService,
  Name extends keyof Service['method'],
  Raw,
> = Name extends Raw ? Buffer : MessageShape<Service['method'][Name]['output']>;

/** A service definition for grpc-js, by the local names of the methods. */
export type Definition<Service extends DescService, Raw extends keyof Service['method'] = never> = {
  readonly [Name in keyof Service['method']]: MethodDefinition<
    RequestOf<Service, Name, Raw>,
    ResponseOf<Service, Name, Raw>
  >;
};

/**
 * Converts a protobuf-es service to a grpc-js definition, for servers and clients.
 *
 * Decoding a malformed request does not throw. The handler gets a {@link HubError} `invalid` in place of the request,
 * so that it can authenticate the caller first, and {@link received} then throws the error.
 *
 * @param raw local names of hot methods, whose messages stay `Buffer`s in both directions.
 */
export function serviceDefinition<
  Service extends DescService,
  const Raw extends keyof Service['method'] = never,
>(service: Service, raw: readonly Raw[] = []): Definition<Service, Raw> {
  const names = raw as readonly (string | number | symbol)[];
  const methods = service.methods.map((method) => [
    method.localName,
    names.includes(method.localName)
      ? identityMethod(pathOf(method), streams(method))
      : decodedMethod(method),
  ]);
  return Object.fromEntries(methods) as Definition<Service, Raw>;
}

/** The definition of a single unary method, for clients that make few calls. */
export function unaryMethod<Method extends DescMethod & { methodKind: 'unary' }>(
  method: Method,
): MethodDefinition<MessageShape<Method['input']>, MessageShape<Method['output']>> {
  return decodedMethod(method) as MethodDefinition<
    MessageShape<Method['input']>,
    MessageShape<Method['output']>
  >;
}

/** A method whose messages are bytes on both sides. Nothing is encoded, decoded or copied. */
export function identityMethod(
  path: string,
  { requestStream, responseStream }: { readonly requestStream: boolean; readonly responseStream: boolean },
): MethodDefinition<Buffer, Buffer> {
  return {
    path,
    requestStream,
    responseStream,
    requestSerialize: same,
    requestDeserialize: same,
    responseSerialize: same,
    responseDeserialize: same,
  };
}

/** The path of a method: `/package.Service/Method`. */
export function pathOf(method: DescMethod): string {
  return `/${method.parent.typeName}/${method.name}`;
}

/** Returns the request that a handler got. @throws HubError `invalid` if it could not be decoded. */
export function received<T>(request: T): T {
  if (request instanceof HubError) throw request;
  return request;
}

function decodedMethod(method: DescMethod): MethodDefinition<unknown, unknown> {
  const { input, output } = method;
  const validator = new MessageValidator(input);
  return {
    path: pathOf(method),
    ...streams(method),
    requestSerialize: encoder(input),
    requestDeserialize: (bytes) => decodeRequest(input, validator, bytes),
    responseSerialize: encoder(output),
    responseDeserialize: (bytes) => fromBinary(output, bytes),
  };
}

function streams({ methodKind }: DescMethod): { requestStream: boolean; responseStream: boolean } {
  return {
    requestStream: methodKind === 'client_streaming' || methodKind === 'bidi_streaming',
    responseStream: methodKind === 'server_streaming' || methodKind === 'bidi_streaming',
  };
}

function encoder<Desc extends DescMessage>(schema: Desc): (message: unknown) => Buffer {
  // grpc-js requires a Buffer. The call would fail with a plain Uint8Array.
  return (message) => asBuffer(toBinary(schema, message as MessageShape<Desc>));
}

function decodeRequest(schema: DescMessage, validator: MessageValidator, bytes: Uint8Array): unknown {
  try {
    const message = decode(schema, bytes);
    // The decoder ignores wrong wire types, and would misread the bytes.
    validator.check(bytes, 0, bytes.length);
    return message;
  } catch (error) {
    return error;
  }
}

function same(bytes: Buffer): Buffer {
  return bytes;
}
