/** A blob among the uploads, with the fields of `agenthub.v1.PayloadRef`. */
export interface SealedBlob {
  readonly id: string;
  readonly size: number;
  /** In base64, because a byte array would take several times the memory. */
  readonly sha256: string;
}

/** Consecutive events of a task that are only in blobs. See `agenthub.v1.SealedPart` for the fields. */
export interface SealedPart {
  readonly firstNumber: number;
  readonly lastNumber: number;
  readonly bytes: number;
  readonly lastKind: number;
  readonly events: SealedBlob;
  readonly results: SealedBlob | undefined;
  readonly inputs: SealedBlob | undefined;
  readonly inputIds: readonly { readonly number: number; readonly hash: bigint }[];
}

/** The parts of a task without sealed events. */
export const NOT_SEALED: readonly SealedPart[] = [];

/** Upper bounds of the encoded sizes of a reference to a blob, with its share of the part, and of an input id. */
const BLOB_BYTES = 128;
const INPUT_ID_BYTES = 18;

/** The sums over the sealed parts of a task. */
export interface SealedTotals {
  /** The number and the size of the events. */
  readonly count: number;
  readonly bytes: number;
  /** What the parts take in the log, at most. */
  readonly referenceBytes: number;
  readonly inputCount: number;
  /** The size of the inputs that a delivery carries. */
  readonly inputBytes: number;
}

/** The totals of {@link NOT_SEALED}. */
export const NO_TOTALS: SealedTotals = {
  count: 0,
  bytes: 0,
  referenceBytes: 0,
  inputCount: 0,
  inputBytes: 0,
};

/** The totals after one more part. */
export function withPart(totals: SealedTotals, part: SealedPart): SealedTotals {
  const { lastNumber, bytes, inputs, inputIds } = part;
  return {
    count: lastNumber,
    bytes: totals.bytes + bytes,
    referenceBytes:
      totals.referenceBytes + BLOB_BYTES * blobsOf([part]).length + INPUT_ID_BYTES * inputIds.length,
    inputCount: totals.inputCount + inputIds.length,
    inputBytes: totals.inputBytes + (inputs?.size ?? 0),
  };
}

/** All blobs of these parts. */
export function blobsOf(parts: readonly SealedPart[]): SealedBlob[] {
  return parts
    .flatMap(({ events, results, inputs }) => [events, results, inputs])
    .filter((blob) => blob !== undefined);
}

/** The first part that ends after this event number. */
export function partAfter(parts: readonly SealedPart[], after: number): SealedPart | undefined {
  return parts.find(({ lastNumber }) => lastNumber > after);
}
