/** The tasks that have ended in a period, and the cost that was reported in it. See `agenthub.v1.CostSum`. */
export interface CostSum {
  tasks: number;
  failures: number;
  /** `undefined` if nothing was reported. */
  cost?: number | undefined;
  estimatedCost: number;
}

/** A fairness key or a mailbox, with its sum. */
export type CostGroup = readonly [name: string, sum: CostSum];

/** Which groups a {@link CostSums} keeps: the first `limit` in the order of their names, after the name `after`. */
export interface GroupRange {
  readonly after?: string | undefined;
  readonly limit: number;
}

/** Adds up sums by name. Its memory depends on the range, and not on the number of names. */
export class CostSums {
  /** Of all names, also those outside the range. */
  readonly total: CostSum = emptySum();
  private readonly range: GroupRange;
  private sums = new Map<string, CostSum>();
  /** No later name can be in the range. */
  private last: string | undefined;

  constructor(range: GroupRange) {
    this.range = range;
  }

  /** Adds to a group and to the total. */
  add(name: string, sum: CostSum): void {
    addTo(this.total, sum);
    this.addToGroup(name, sum);
  }

  /** Adds the result of another instance with the same range. */
  merge({ groups, total }: { readonly groups: readonly CostGroup[]; readonly total: CostSum }): void {
    addTo(this.total, total);
    for (const [name, sum] of groups) this.addToGroup(name, sum);
  }

  /** The groups in the range. */
  groups(): CostGroup[] {
    const names = [...this.sums.keys()].sort().slice(0, this.range.limit);
    return names.map((name) => [name, this.sums.get(name)!]);
  }

  private addToGroup(name: string, sum: CostSum): void {
    const { after, limit } = this.range;
    if ((after !== undefined && name <= after) || (this.last !== undefined && name > this.last)) return;
    const known = this.sums.get(name);
    if (known) return addTo(known, sum);
    const added = emptySum();
    addTo(added, sum);
    this.sums.set(name, added);
    if (this.sums.size < 2 * limit) return;
    const kept = this.groups();
    this.sums = new Map(kept);
    this.last = kept.at(-1)![0];
  }
}

function emptySum(): CostSum {
  return { tasks: 0, failures: 0, cost: undefined, estimatedCost: 0 };
}

function addTo(target: CostSum, { tasks, failures, cost, estimatedCost }: CostSum): void {
  target.tasks += tasks;
  target.failures += failures;
  target.estimatedCost += estimatedCost;
  if (cost !== undefined) target.cost = (target.cost ?? 0) + cost;
}
