import type { TaskRef } from '../../api/types.ts';

/** Some dead letters of a mailbox. */
export interface Selection {
  readonly mailbox: string;
  readonly count: number;
  /** The id of the one task, or the error of the group. */
  readonly name: string;
  readonly query: { readonly id: string[] } | { readonly group: string; readonly until: string };
}

/** Selects one dead letter. */
export function selectionOf({ mailbox, id }: TaskRef): Selection {
  return { mailbox, count: 1, name: id, query: { id: [id] } };
}
