import type { HubError } from '../../../std/errors.ts';
import { invalid, limitReached, messageOf } from '../../../std/errors.ts';
import { textOf } from '../../codec/bytes.ts';
import { checkUtf8, Scanner } from '../../codec/scanner.ts';
import { SlotChange } from '../../gen/agenthub/v1/session_pb.ts';
import { Ranges } from './client-frame.ts';

/** Field numbers of `agenthub.v1.Write`, `agenthub.v1.Content` and `agenthub.v1.Step`. */
const WriteField = {
  lease: 1,
  number: 2,
  chunks: 3,
  state: 4,
  slot: 5,
  parts: 6,
  steps: 7,
  cost: 8,
  entries: 9,
  estimatedCost: 10,
} as const;
const ContentField = { text: 1, json: 2, data: 3, contentType: 4, step: 5, repeated: 6 } as const;
const StepField = { id: 1 } as const;

const SLOT_CHANGES = [SlotChange.UNSPECIFIED, SlotChange.RELEASE, SlotChange.ACQUIRE];

const MAX_CONTENT_TYPE_BYTES = 256;
/** The size limit of the id of a step. */
export const MAX_STEP_ID_BYTES = 512;

/** Where a chunk comes from. */
export type ChunkOrigin = 'handler' | 'step' | 'repeat';

const contentScanner = new Scanner();

/** Reads serialized `agenthub.v1.Write`s. A single object is reused for all of them. */
export class WriteScan {
  leaseStart = 0;
  leaseEnd = 0;
  number = 0;
  /** The positions of the chunks, which {@link checkContent} has yet to validate. */
  readonly chunks = new Ranges();
  /** The positions of the parts, the steps and the entries, which have yet to be validated, too. */
  readonly parts = new Ranges();
  readonly steps = new Ranges();
  readonly entries = new Ranges();
  /** What the delivery has reported so far, if the write says so. */
  cost: number | undefined;
  estimatedCost: number | undefined;
  /** The serialized state, if the write has one. */
  state: Uint8Array | undefined;
  slot: SlotChange = SlotChange.UNSPECIFIED;
  private readonly scanner = new Scanner();

  /** @throws HubError `invalid` if the bytes are malformed. */
  read(bytes: Uint8Array, start: number, end: number): void {
    const { scanner } = this;
    this.leaseStart = this.leaseEnd = this.number = 0;
    this.chunks.clear();
    this.parts.clear();
    this.steps.clear();
    this.entries.clear();
    this.state = this.cost = this.estimatedCost = undefined;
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
      } else if (field === WriteField.parts || field === WriteField.steps) {
        scanner.expectBytes('write.steps');
        (field === WriteField.parts ? this.parts : this.steps).add(scanner.start, scanner.stop);
      } else if (field === WriteField.entries) {
        scanner.expectBytes('write.entries');
        this.entries.add(scanner.start, scanner.stop);
      } else if (field === WriteField.estimatedCost) {
        scanner.expectVarint('write.estimated_cost');
        this.estimatedCost = scanner.value >>> 0;
      } else if (field === WriteField.cost) {
        scanner.expectVarint('write.cost');
        this.cost = scanner.value >>> 0;
      }
    }
    scanner.close();
    const hasReport = this.cost !== undefined || this.entries.count > 0;
    const hasOnlyReport = hasReport && !this.hasContent && this.slot === SlotChange.UNSPECIFIED;
    if (this.number === 0 && !hasOnlyReport)
      throw invalid('write.number', 'must be 1 for the first write of a lease');
  }

  /** The ids of the {@link steps}, which must have been validated. */
  stepIds(bytes: Uint8Array): string[] {
    const { scanner, steps } = this;
    return Array.from({ length: steps.count }, (_, index) => {
      let id = '';
      scanner.open(bytes, steps.start(index), steps.end(index));
      while (scanner.next())
        if (scanner.field === StepField.id) id = textOf(bytes, scanner.start, scanner.stop);
      scanner.close();
      return id;
    });
  }

  /** Whether the write has anything besides a slot change, a cost and entries. */
  get hasContent(): boolean {
    return this.chunks.count + this.parts.count + this.steps.count > 0 || this.state !== undefined;
  }
}

/**
 * Validates the serialized `agenthub.v1.Content` in `bytes[start, end)`, because every reader of the task will have to
 * decode it. The fields that name the step of a chunk don't count towards `maxBytes`.
 *
 * @throws HubError `invalid` naming `field`, or `exhausted` if the content has more than `maxBytes`.
 */
export function checkContent(
  bytes: Uint8Array,
  start: number,
  end: number,
  field: string,
  maxBytes: number,
): ChunkOrigin {
  const scanner = contentScanner;
  let hasValue = false;
  let origin: ChunkOrigin = 'handler';
  let size = end - start;
  if (size > maxBytes + 2 * MAX_STEP_ID_BYTES) throw tooLarge(field, size, maxBytes);
  scanner.open(bytes, start, end);
  for (let at = start; scanner.next(); at = scanner.at) {
    if (scanner.field === ContentField.step || scanner.field === ContentField.repeated) {
      origin = readOrigin(bytes, origin, field);
      size -= scanner.at - at;
    }
    if (scanner.field > ContentField.contentType) continue;
    scanner.expectBytes(field);
    if (scanner.field !== ContentField.data) checkUtf8(bytes, scanner.start, scanner.stop, field);
    if (scanner.field === ContentField.json) checkJson(textOf(bytes, scanner.start, scanner.stop), field);
    if (scanner.field !== ContentField.contentType) hasValue = true;
    else if (scanner.stop - scanner.start > MAX_CONTENT_TYPE_BYTES)
      throw invalid(`${field}.content_type`, `must have at most ${MAX_CONTENT_TYPE_BYTES} bytes`);
  }
  scanner.close();
  if (size > maxBytes) throw tooLarge(field, size, maxBytes);
  if (!hasValue) throw invalid(field, 'must have text, json or data');
  return origin;
}

/** Validates the scanned field, `step` or `repeated`, and adds what it says to the origin so far. */
function readOrigin(bytes: Uint8Array, origin: ChunkOrigin, field: string): ChunkOrigin {
  const scanner = contentScanner;
  if (scanner.field === ContentField.repeated) {
    scanner.expectVarint(field);
    return scanner.value === 0 ? origin : 'repeat';
  }
  scanner.expectBytes(field);
  checkUtf8(bytes, scanner.start, scanner.stop, field);
  if (scanner.stop - scanner.start > MAX_STEP_ID_BYTES)
    throw invalid(`${field}.step`, `must have at most ${MAX_STEP_ID_BYTES} bytes`);
  return origin === 'handler' && scanner.stop > scanner.start ? 'step' : origin;
}

function tooLarge(field: string, size: number, maxBytes: number): HubError {
  return limitReached('limits.chunkBytes', `${field} has ${size} bytes; at most ${maxBytes} are accepted`);
}

function checkJson(text: string, field: string): void {
  try {
    JSON.parse(text);
  } catch (error) {
    throw invalid(`${field}.json`, `is not JSON: ${messageOf(error)}`);
  }
}
