import { HubError } from '../../std/errors.ts';
import { asBuffer } from './bytes.ts';

const EMPTY = Buffer.alloc(0);

/**
 * Reads what another broker wrote with `ByteWriter`, from `bytes[at, end)`. An object can be reused. Nothing outside
 * that range is ever read; an attempt throws HubError `corrupt`.
 */
export class BoundedReader {
  bytes: Buffer = EMPTY;
  at = 0;
  end = 0;
  /** Describes the data in error messages. */
  private readonly what: string;

  constructor(what: string) {
    this.what = what;
  }

  open(bytes: Uint8Array, start: number, end: number): void {
    this.bytes = asBuffer(bytes);
    this.at = start;
    this.end = Math.min(end, bytes.length);
  }

  get done(): boolean {
    return this.at >= this.end;
  }

  /** Skips the next `count` bytes, and returns the position at which they begin. */
  skip(count: number): number {
    const { at } = this;
    if (count > this.end - at) throw this.corrupt('is truncated');
    this.at = at + count;
    return at;
  }

  u8(): number {
    return this.bytes[this.skip(1)]!;
  }

  u16(): number {
    return this.bytes.readUInt16LE(this.skip(2));
  }

  u32(): number {
    return this.bytes.readUInt32LE(this.skip(4));
  }

  u48(): number {
    return this.bytes.readUIntLE(this.skip(6), 6);
  }

  f64(): number {
    return this.bytes.readDoubleLE(this.skip(8));
  }

  /** UTF-8 text, preceded by its length in 32 bits. */
  longText(): string {
    const length = this.u32();
    const start = this.skip(length);
    return this.bytes.toString('utf8', start, start + length);
  }

  /** A `corrupt` error that describes the problem. */
  corrupt(problem: string): HubError {
    return new HubError('corrupt', `${this.what} ${problem}; run the same version of AgentHub everywhere`);
  }
}

/** A reader of a whole message. `what` describes the message in errors, which add "from another broker". */
export function peerReader(what: string, bytes: Uint8Array): BoundedReader {
  const reader = new BoundedReader(`${what} from another broker`);
  reader.open(bytes, 0, bytes.length);
  return reader;
}
