import { z } from 'zod';

const time = z.int().nonnegative();

/** The kinds of loss. They are also the reasons of the operator's condition `DataLost`. */
export type LossKind = 'LogReplaced' | 'RecordsLost' | 'ReplicasDiffer';

const loss = z.object({
  id: z.string().describe('The value that accepts this loss.'),
  kind: z.string().min(1).describe('LogReplaced, RecordsLost or ReplicasDiffer.'),
  message: z.string().describe('What was lost.'),
  time: time.describe('When a broker noticed the loss: ms since the Unix epoch.'),
  accepted: z.boolean().describe('Whether `nats.acceptLoss` has accepted the loss.'),
});

const shared = {
  id: z.string().describe('Identity of the log. A recreated log has another one.'),
  gap: z
    .object({ from: time, to: time })
    .optional()
    .describe('The latest period before the start of a broker from which the log has no record.'),
  loss: loss.optional().describe('The latest loss of data.'),
};

const mark = z.object({ origin: z.number(), sequence: z.number(), time });
const record = z.object({ ...shared, marks: z.record(z.string(), mark) });

/** The part of `/capacity` that describes the data in NATS. */
export const storeReportSchema = z.object({
  ...shared,
  writtenAt: time.describe('When NATS stored the newest record that is known to be flushed; 0: never.'),
});

/** What a broker reports about the data in NATS. */
export type StoreReport = Readonly<z.output<typeof storeReportSchema>>;
/** A loss of data that a broker has noticed. */
export type Loss = Readonly<z.output<typeof loss>>;
/** The last message of a stream at some moment, and the sequence with which the stream was created. */
export type StreamMark = Readonly<z.output<typeof mark>>;
/** What NATS is known to have held, with the marks by stream name. The cluster's bucket and each broker have a copy. */
export type StoreRecord = Readonly<z.output<typeof record>>;

/** Differences between timestamps of NATS below this, in milliseconds, may come from the clocks of its servers. */
export const CLOCK_TOLERANCE_MS = 5000;

/**
 * The variable that tells `agenthub backup` up to which time the operator has accepted the brokers' losses. It has no id,
 * because the operator has its own ids for some losses.
 */
export const ACCEPTED_UNTIL_ENV = 'BACKUP_LOSSES_ACCEPTED_UNTIL';

/** The variable that gives `agenthub backup` the id of a loss that the operator reports. Brokers may not know of it. */
export const UNACCEPTED_LOSS_ENV = 'BACKUP_UNACCEPTED_LOSS';

/** Writes the record as JSON, with a fixed order of properties. */
export function writeStoreRecord(value: StoreRecord): string {
  return JSON.stringify(record.parse(value));
}

/** Returns `undefined` for a missing or unreadable record, which the next check replaces. */
export function readStoreRecord(text = ''): StoreRecord | undefined {
  try {
    return record.parse(JSON.parse(text));
  } catch {
    return undefined;
  }
}

/** The loss after which the log has this identity. Brokers and the operator give it the same id. */
export function replacedLog(id: string): Pick<Loss, 'id' | 'message'> & { readonly kind: LossKind } {
  return {
    id: `log-${id.slice(0, 8)}`,
    kind: 'LogReplaced',
    message: 'the log in NATS is new or was replaced, and has none of the tasks of the previous log',
  };
}
