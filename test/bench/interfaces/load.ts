/** What the handler does with the text before it answers. */
export const OPERATIONS = ['request', 'step', 'subtask', 'stream'] as const;
export type Operation = (typeof OPERATIONS)[number];

/** The ways in which a requester reaches the broker. */
export const INTERFACES = ['TypeScript', 'Python', 'Go', 'HTTP', 'A2A', 'MCP'] as const;
export type Interface = (typeof INTERFACES)[number];

/** One operation with a text of one size. */
export interface Load {
  readonly operation: Operation;
  readonly bytes: number;
}

/**
 * The argument of a load program. A worker prints `ready`. A requester prints `measuring` after the warm-up of each load,
 * and then a JSON array with the milliseconds of each operation. Both run until they are killed.
 */
export interface LoadOptions {
  readonly role: 'worker' | 'requester';
  readonly interface: Interface;
  readonly address: string;
  readonly httpUrl: string;
  readonly mailboxes: Readonly<Record<Operation, string>>;
  /** A file with ASCII text. Each task has a beginning of it, whose first eight characters are replaced by a counter. */
  readonly textFile: string;
  /** The chunks of a streamed answer. */
  readonly chunks: number;
  readonly loads: readonly Load[];
  readonly warmUpMs: number;
  readonly measureMs: number;
}
