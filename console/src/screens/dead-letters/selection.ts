import type { Task } from '../../api/types.ts';

/** Some dead letters of a mailbox. */
export interface Selection {
  readonly mailbox: string;
  readonly count: number;
  /** The id of the one task, or the error of the group. */
  readonly name: string;
  /** `until` spares later failures, also that of a task which an earlier attempt of the action has replayed. */
  readonly query: ({ readonly id: string[] } | { readonly group: string }) & {
    readonly until: string | undefined;
  };
}

/** Selects one dead letter. */
export function selectionOf({
  mailbox,
  id,
  finishedAt,
}: Pick<Task, 'mailbox' | 'id' | 'finishedAt'>): Selection {
  return { mailbox, count: 1, name: id, query: { id: [id], until: finishedAt } };
}
