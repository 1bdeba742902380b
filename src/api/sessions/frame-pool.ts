import { ServerFrameWriter } from '../../wire/native/frames/server-frame.ts';

/** The maximum total capacity of the pooled writers, in bytes. */
const MAX_POOLED_BYTES = 8 * 1024 * 1024;

/**
 * A pool of frame buffers for all sessions. Most sessions need a buffer for a single event loop tick, so a few buffers
 * serve thousands of sessions and stay in the CPU cache.
 */
export class FramePool {
  private readonly spare: ServerFrameWriter[] = [];
  private bytes = 0;

  /** Returns an empty writer, which the caller owns until it releases the writer. */
  acquire(): ServerFrameWriter {
    const writer = this.spare.pop();
    if (writer === undefined) return new ServerFrameWriter();
    this.bytes -= writer.capacity;
    return writer;
  }

  /** Clears a writer and returns it to the pool. A full pool evicts the least recently used writers. */
  release(writer: ServerFrameWriter): void {
    writer.clear();
    this.bytes += writer.capacity;
    this.spare.push(writer);
    while (this.bytes > MAX_POOLED_BYTES) this.bytes -= this.spare.shift()!.capacity;
  }
}
