import { BusyPolicy } from '../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import type { TaskFields } from '../../../../src/wire/native/tasks/task.ts';
import type { SeededRandom } from '../../random.ts';

/** The weight of each fairness key; 0 is the default weight. */
const WEIGHTS: Readonly<Record<string, number>> = { light: 0, medium: 2, heavy: 3 };
const FAIRNESS_KEYS = ['light', 'medium', 'heavy', 'heavy', 'heavy'];
/** Most tasks with keys go to these mailboxes, so that keys are busy and have backlogs. */
const BUSY_MAILBOXES = ['ann', 'type:ocr'];
const POLICIES = [BusyPolicy.REPLACE, BusyPolicy.INTERRUPT, BusyPolicy.REJECT];

/** How many deliveries a fairness key gets per turn. */
export function weightOf(fairnessKey: string): number {
  return Math.max(1, WEIGHTS[fairnessKey] ?? 0);
}

/** Gives tasks serial, fairness and affinity keys. The mix is drawn from the seed. */
export class KeyTraffic {
  private readonly random: SeededRandom;
  private readonly serialKeys: number;
  /** The probabilities that a task has a serial key, a busy policy other than queueing, and a fairness key. */
  private readonly serialShare: number;
  private readonly policyShare: number;
  private readonly fairShare: number;

  constructor(random: SeededRandom) {
    this.random = random;
    this.serialKeys = 1 + random.below(6);
    this.serialShare = this.one([0.2, 0.5, 0.9]);
    this.policyShare = this.one([0, 0.15, 0.6]);
    this.fairShare = this.one([0, 0.5, 0.9]);
  }

  /** The task with random keys, possibly for another mailbox. It must have an id, and must not be a broadcast. */
  addKeys(task: TaskFields): TaskFields {
    const { random } = this;
    let fields = random.chance(0.7) ? { ...task, to: this.one(BUSY_MAILBOXES) } : task;
    if (random.chance(this.serialShare)) {
      const ifBusy = random.chance(this.policyShare) ? this.one(POLICIES) : BusyPolicy.UNSPECIFIED;
      fields = { ...fields, serialKey: `s${random.below(this.serialKeys)}`, ifBusy };
    } else if (random.chance(0.2)) fields = { ...fields, affinityKey: `s${random.below(this.serialKeys)}` };
    if (!random.chance(this.fairShare)) return fields;
    const fairnessKey = this.one(FAIRNESS_KEYS);
    return { ...fields, fairnessKey, fairnessWeight: WEIGHTS[fairnessKey]! };
  }

  private one<T>(list: readonly T[]): T {
    return list[this.random.below(list.length)]!;
  }
}
