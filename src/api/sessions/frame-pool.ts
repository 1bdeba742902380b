import { ServerFrameWriter } from '../../wire/native/server-frame.ts';

/** The most memory of the writers that wait to be used again, in bytes. */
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

  /** Takes a writer back, and discards what is in it. If there is no room, those go that have waited longest. */
  give(writer: ServerFrameWriter): void {
    writer.clear();
    this.bytes += writer.capacity;
    this.spare.push(writer);
    while (this.bytes > BYTES) this.bytes -= this.spare.shift()!.capacity;
  }
}
