import { commonMatch } from '../../std/glob.ts';
import { capabilityMailbox } from '../mailbox-name.ts';
import type { PlacementRules } from './rules.ts';
import { PlacementTable } from './rules.ts';

/** A rule that splits capabilities into partitions. */
export interface Split {
  readonly taskTypes: string;
  readonly spread: number;
}

/** Finds the rules that split capabilities, for globs over mailboxes. */
export class SplitCapabilities {
  readonly #splits: readonly Split[];
  readonly #table: PlacementTable;

  constructor(document: PlacementRules) {
    this.#table = new PlacementTable(document);
    this.#splits = document.rules.flatMap((rule) => {
      if (!('taskTypes' in rule)) return [];
      const { taskTypes, spread = 1 } = rule;
      return spread > 1 ? [{ taskTypes, spread }] : [];
    });
  }

  /** The first rule that splits a capability that the glob matches. The capability need not exist. */
  within(mailboxes: string): Split | undefined {
    return this.#splits.find(({ taskTypes, spread }) => {
      const example = commonMatch(mailboxes, capabilityMailbox(taskTypes));
      // An earlier rule may take precedence.
      return example !== undefined && this.#table.place(example).spread === spread;
    });
  }
}
