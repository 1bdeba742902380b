import type { Codec } from '../../broker/rpc/method.ts';
import { peerReader } from '../../wire/codec/bounded-reader.ts';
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
      const reader = peerReader('a notice', bytes);
      const fields = JSON.parse(reader.longText()) as Omit<T, 'body'>;
      return { ...fields, body: bytes.subarray(reader.at) } as T;
    },
  };
}
