import { ERROR_INFO_TYPE } from '@a2a-js/sdk/errors';
import { GRPC_STATUS_DETAILS_BIN, grpcStatusFor } from '@a2a-js/sdk/errors/grpc';
import { BinaryWriter, WireType } from '@bufbuild/protobuf/wire';
import { Metadata } from '@grpc/grpc-js';
import { statusOf } from '../../../obs/internal-errors.ts';
import { HubError } from '../../../std/errors.ts';
import type { Status } from '../../../transport/grpc/call.ts';
import { asBuffer } from '../../../wire/codec/bytes.ts';
import type { ErrorInfo, Failure } from '../binding/errors.ts';
import { errorInfoOf } from '../binding/errors.ts';

/** The status for a failure, with a `google.rpc.ErrorInfo`. The broker's errors also keep their usual trailers. */
export function grpcStatusOf(failure: Failure): Status {
  const isBrokers = failure instanceof HubError;
  const { code, metadata } = isBrokers
    ? statusOf(failure)
    : { code: grpcStatusFor(failure), metadata: new Metadata() };
  const info = isBrokers ? errorInfoOf(failure) : { metadata: {}, ...failure.toErrorInfo() };
  const details = failure.message.slice(0, MAX_MESSAGE).toWellFormed();
  metadata.set(GRPC_STATUS_DETAILS_BIN, encodeStatus(code, details, info));
  return { code, details, metadata };
}

/** The trailers have the message twice, and clients limit their size. */
const MAX_MESSAGE = 512;

/** A `google.rpc.Status`. The SDK's encoder knows no domain but that of A2A. */
function encodeStatus(code: number, message: string, { reason, domain, metadata }: ErrorInfo): Buffer {
  const writer = new BinaryWriter();
  const field = (number: number): BinaryWriter => writer.tag(number, WireType.LengthDelimited);
  writer.tag(1, WireType.Varint).int32(code);
  field(2).string(message);
  field(3).fork();
  field(1).string(ERROR_INFO_TYPE);
  field(2).fork();
  field(1).string(reason);
  field(2).string(domain);
  for (const [key, value] of Object.entries(metadata)) {
    field(3).fork();
    field(1).string(key);
    field(2).string(value).join();
  }
  return asBuffer(writer.join().join().finish());
}
