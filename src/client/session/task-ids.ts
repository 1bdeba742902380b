import { withPartition } from '../../core/placement/partition-id.ts';
import type { Random } from '../../std/clock.ts';
import type { PartitionSuggestion } from '../../wire/gen/agenthub/v1/session_pb.ts';

interface Suggestion {
  readonly partitions: readonly number[];
  /** How many more ids may use it. */
  ids: number;
}

/** Generates the ids of tasks. They name the partitions that the broker suggests. */
export class TaskIds {
  private readonly random: Random;
  private currentToken: string;
  private count = 0;
  private readonly suggestions = new Map<string, Suggestion>();

  constructor(random: Random) {
    this.random = random;
    this.currentToken = random.token(8);
  }

  /** The random start of all ids, which makes them unique to this connection. */
  get token(): string {
    return this.currentToken;
  }

  /** A new id for a task to the mailbox. */
  next(mailbox: string): string {
    const number = this.count++;
    const id = `${this.currentToken}-${number.toString(36)}`;
    const suggestion = this.suggestions.get(mailbox);
    if (suggestion === undefined || suggestion.ids === 0) return id;
    suggestion.ids--;
    return withPartition(id, suggestion.partitions[number % suggestion.partitions.length]!);
  }

  /** Whether the id has the current token. */
  isOwn(id: string): boolean {
    return id.startsWith(this.currentToken) && id[this.currentToken.length] === '-';
  }

  /** Continues with another token. */
  renewToken(): void {
    this.currentToken = this.random.token(8);
  }

  suggested({ mailbox, partitions, ids }: PartitionSuggestion): void {
    if (partitions.length === 0) this.suggestions.delete(mailbox);
    else this.suggestions.set(mailbox, { partitions, ids });
  }

  /** Call when the connection has ended, because the next broker may own other partitions or may not know such ids. */
  forgetSuggestions(): void {
    this.suggestions.clear();
  }
}
