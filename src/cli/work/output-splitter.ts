import { isUtf8 } from 'node:buffer';

/** With its encoding, a chunk of this size fits the smallest `limits.chunkBytes` that a broker can have. */
const MAX_CHUNK_BYTES = 1000;
const MAX_SEQUENCE_BYTES = 4;

/** Cuts the output of a command into chunks: text where it is UTF-8, and bytes elsewhere. No character is cut in two. */
export class OutputSplitter {
  /** The start of a UTF-8 sequence that the next read may complete. */
  private rest: Buffer = Buffer.alloc(0);

  /** The chunks that are complete after a read. */
  push(read: Buffer): (string | Buffer)[] {
    const chunks: (string | Buffer)[] = [];
    this.rest = Buffer.concat([this.rest, read]);
    for (;;) {
      const chunk = withoutOpenSequence(this.rest.subarray(0, MAX_CHUNK_BYTES));
      if (chunk.length === 0) return chunks;
      chunks.push(isUtf8(chunk) ? chunk.toString() : chunk);
      this.rest = this.rest.subarray(chunk.length);
    }
  }

  /** The last chunk, if the output ends within a UTF-8 sequence. */
  end(): Buffer[] {
    return this.rest.length === 0 ? [] : [this.rest];
  }
}

/** Removes a UTF-8 sequence from the end if its first byte announces more bytes than follow. */
export function withoutOpenSequence(bytes: Buffer): Buffer {
  for (let length = 1; length < MAX_SEQUENCE_BYTES && length <= bytes.length; length++) {
    // 0 for ASCII, 1 for a continuation byte, and otherwise the length of the sequence that the byte starts.
    const leadingOnes = Math.clz32(~(bytes.at(-length)! << 24));
    if (leadingOnes === 1) continue;
    return leadingOnes > length && leadingOnes <= MAX_SEQUENCE_BYTES ? bytes.subarray(0, -length) : bytes;
  }
  return bytes;
}
