import { invalid, limitReached, messageOf } from '../../../std/errors.ts';
import { textOf } from '../../codec/bytes.ts';
import { checkUtf8, Scanner } from '../../codec/scanner.ts';
import { SlotChange } from '../../gen/agenthub/v1/session_pb.ts';
import { Ranges } from './client-frame.ts';

/** Field numbers of `agenthub.v1.Write` and `agenthub.v1.Content`. */
const WriteField = { lease: 1, number: 2, chunks: 3, state: 4, slot: 5 } as const;
const ContentField = { text: 1, json: 2, data: 3, contentType: 4 } as const;

const SLOT_CHANGES = [SlotChange.UNSPECIFIED, SlotChange.RELEASE, SlotChange.ACQUIRE];

const MAX_CONTENT_TYPE_BYTES = 256;

const contentScanner = new Scanner();

/** Reads serialized `agenthub.v1.Write`s. A single object is reused for all of them. */
export class WriteScan {
  leaseStart = 0;
  leaseEnd = 0;
  number = 0;
  /** The positions of the chunks, which {@link checkContent} has yet to validate. */
  readonly chunks = new Ranges();
  /** The serialized state, if the write has one. */
  state: Uint8Array | undefined;
  slot: SlotChange = SlotChange.UNSPECIFIED;
  private readonly scanner = new Scanner();

  /** @throws HubError `invalid` if the bytes are malformed. */
  read(bytes: Uint8Array, start: number, end: number): void {
    const { scanner } = this;
    this.leaseStart = this.leaseEnd = this.number = 0;
    this.chunks.clear();
    this.state = undefined;
    this.slot = SlotChange.UNSPECIFIED;
    scanner.open(bytes, start, end);
    while (scanner.next()) {
      const { field } = scanner;
      if (field === WriteField.lease) {
        scanner.expectBytes('write.lease');
        this.leaseStart = scanner.start;
        this.leaseEnd = scanner.stop;
      } else if (field === WriteField.number) {
        scanner.expectVarint('write.number');
        this.number = scanner.value;
      } else if (field === WriteField.chunks) {
        scanner.expectBytes('write.chunks');
        this.chunks.add(scanner.start, scanner.stop);
      } else if (field === WriteField.state) {
        scanner.expectBytes('write.state');
        this.state = bytes.subarray(scanner.start, scanner.stop);
      } else if (field === WriteField.slot) {
        scanner.expectVarint('write.slot');
        const change = SLOT_CHANGES[scanner.value];
        if (change === undefined) throw invalid('write.slot', 'is not a known change; use 0 to 2');
        this.slot = change;
      }
    }
    scanner.close();
    if (this.number === 0) throw invalid('write.number', 'must be 1 for the first write of a lease');
  }
}

/**
 * Validates the serialized `agenthub.v1.Content` in `bytes[start, end)`, because every reader of the task will have to
 * decode it.
 *
 * @throws HubError `invalid` naming `field`, or `exhausted` if the content has more than `maxBytes`.
 */
export function checkContent(
  bytes: Uint8Array,
  start: number,
  end: number,
  field: string,
  maxBytes: number,
): void {
  if (end - start > maxBytes) {
    const message = `${field} has ${end - start} bytes; at most ${maxBytes} are accepted`;
    throw limitReached('limits.chunkBytes', message);
  }
  const scanner = contentScanner;
  let hasValue = false;
  scanner.open(bytes, start, end);
  while (scanner.next()) {
    if (scanner.field > ContentField.contentType) continue;
    scanner.expectBytes(field);
    if (scanner.field !== ContentField.data) checkUtf8(bytes, scanner.start, scanner.stop, field);
    if (scanner.field === ContentField.json) checkJson(textOf(bytes, scanner.start, scanner.stop), field);
    if (scanner.field !== ContentField.contentType) hasValue = true;
    else if (scanner.stop - scanner.start > MAX_CONTENT_TYPE_BYTES)
      throw invalid(`${field}.content_type`, `must have at most ${MAX_CONTENT_TYPE_BYTES} bytes`);
  }
  scanner.close();
  if (!hasValue) throw invalid(field, 'must have text, json or data');
}

function checkJson(text: string, field: string): void {
  try {
    JSON.parse(text);
  } catch (error) {
    throw invalid(`${field}.json`, `is not JSON: ${messageOf(error)}`);
  }
}
