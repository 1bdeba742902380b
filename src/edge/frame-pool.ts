import { ServerFrameWriter } from '../wire/server-frame.ts';

/** The most writers that wait to be used again. */
const WRITERS = 1024;
/** Writers go back to their first size rather than keep more than this: each of them, and all together. */
const WRITER_BYTES = 1024 * 1024;
const BYTES = 8 * 1024 * 1024;

/**
 * Lends sessions the memory in which they gather a frame. Most need it for a single turn of the event loop, so a few
 * writers serve thousands of sessions, and stay in the processor's cache.
 */
export class FramePool {
  private readonly spare: ServerFrameWriter[] = [];
  private bytes = 0;

  /** An empty writer, which is the caller's until it is given back. */
  take(): ServerFrameWriter {
    const writer = this.spare.pop();
    if (writer === undefined) return new ServerFrameWriter();
    this.bytes -= writer.capacity;
    return writer;
  }

  /** Takes a writer back, and discards what is in it. */
  give(writer: ServerFrameWriter): void {
    if (this.spare.length === WRITERS) return;
    writer.clear(Math.min(WRITER_BYTES, BYTES - this.bytes));
    this.bytes += writer.capacity;
    this.spare.push(writer);
  }
}
