import type { Codec } from '../../broker/rpc/method.ts';
import { limitReached } from '../../std/errors.ts';
import { BoundedReader } from '../../wire/codec/bounded-reader.ts';
import { ByteWriter } from '../../wire/codec/bytes.ts';

/** Encodes a value between brokers: its fields as JSON, followed by its opaque body. */
export function envelope<T extends { readonly body: Buffer }>(): Codec<T> {
  return {
    write({ body, ...fields }) {
      const writer = new ByteWriter(body.length + 512);
      writer.longText(JSON.stringify(fields));
      writer.bytes(body);
      return writer.take();
    },
    read(bytes) {
      const reader = new BoundedReader('a notice from another broker');
      reader.open(bytes, 0, bytes.length);
      const fields = JSON.parse(reader.longText()) as Omit<T, 'body'>;
      return { ...fields, body: bytes.subarray(reader.at) } as T;
    },
  };
}

/** @throws HubError `exhausted` if the body is larger than a task may be. */
export function checkSize({ length }: Buffer, taskBytes: number): void {
  if (length > taskBytes)
    throw limitReached(
      'limits.taskBytes',
      `the event has ${length} bytes; at most ${taskBytes} are accepted`,
    );
}
