/** A task, by the mailbox that its publisher named. */
export interface TaskName {
  readonly mailbox: string;
  readonly id: string;
}

/** A task, by the fields that name it in requests. */
export interface TaskAddress {
  readonly mailbox: string;
  readonly taskId: string;
}

/** Identifies a task in a map. A mailbox has no line breaks. */
export function taskKey({ mailbox, id }: TaskName): string {
  return `${mailbox}\n${id}`;
}
