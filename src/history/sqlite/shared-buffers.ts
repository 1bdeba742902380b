/**
 * Reused memory through which bytes reach the worker thread. A message would copy them twice, into new buffers that the
 * thread must then collect.
 */
export class SharedBuffers {
  private readonly idle: SharedArrayBuffer[] = [];

  /** Calls `use` with copies of `parts` in shared memory. They are valid until its promise settles. */
  async lend<T>(parts: readonly Uint8Array[], use: (copies: Uint8Array[]) => Promise<T>): Promise<T> {
    const memory = this.take(parts.reduce((sum, { length }) => sum + length, 0));
    let end = 0;
    const copies = parts.map((part) => {
      const copy = Buffer.from(memory, end, part.length);
      end += part.length;
      // `set` and `copy` write shared memory in atomic steps, which takes several times as long.
      return part.length > 0 ? copy.fill(part) : copy;
    });
    try {
      return await use(copies);
    } finally {
      this.idle.push(memory);
    }
  }

  /** Sizes are powers of two, so that a buffer is rarely replaced. */
  private take(bytes: number): SharedArrayBuffer {
    const memory = this.idle.pop();
    if (memory !== undefined && memory.byteLength >= bytes) return memory;
    return new SharedArrayBuffer(2 ** Math.ceil(Math.log2(bytes)));
  }
}
