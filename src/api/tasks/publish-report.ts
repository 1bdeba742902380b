import type { PublishContext } from '../../broker/ingress/ingress.ts';

/** The fields of a `PublishAck` that describe accepted tasks. */
interface AckFields {
  assigned?: { index: number; id: string }[];
  recipients?: { index: number; count: number }[];
  duplicates?: number[];
  created?: number[];
}

/** Collects what a `PublishAck` says about the accepted tasks of a batch. */
export class PublishReport {
  /** The fields of the ack that have entries; `undefined` if there are none. */
  fields: AckFields | undefined;
  /** To be included in the batch's {@link PublishContext}. */
  readonly callbacks: Pick<PublishContext, 'assigned' | 'recipients' | 'duplicates'>;

  /** `checked` are the indexes in `check_duplicates`. */
  constructor(checked: ReadonlySet<number> | undefined) {
    this.callbacks = {
      assigned: (index, id) => ((this.fields ??= {}).assigned ??= []).push({ index, id }),
      recipients: (index, count) => ((this.fields ??= {}).recipients ??= []).push({ index, count }),
      duplicates: checked && {
        isChecked: (index) => checked.has(index),
        report: (index, isDuplicate) =>
          ((this.fields ??= {})[isDuplicate ? 'duplicates' : 'created'] ??= []).push(index),
      },
    };
  }
}
