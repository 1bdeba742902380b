/** A task, by the mailbox that its publisher named. */
export interface TaskName {
  readonly mailbox: string;
  readonly id: string;
}
