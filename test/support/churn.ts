import type { Assignable, Assignment } from '../../src/core/placement/assignment.ts';
import { assign, UNASSIGNED } from '../../src/core/placement/assignment.ts';
import { SeededRandom } from './random.ts';

/** The effect of a membership change on the shards. */
export interface Step {
  /** Shards that got another owner. */
  readonly moved: number;
  /** The minimum that had to move: shards whose broker can't keep them, and those needed for an even distribution. */
  readonly least: number;
  /** The difference between the highest and the lowest number of shards per broker. */
  readonly uneven: number;
  /** The most shards that one broker got at once. */
  readonly got: number;
}

/** A scenario of membership changes. */
export interface Churn {
  readonly name: string;
  readonly steps: readonly Step[];
}

/** Assigns shards to brokers that join, drain, die and are replaced, as the coordinator of a cluster does. */
class AssignmentRecorder {
  readonly steps: Step[] = [];
  private readonly shards: number;
  private members: Assignable[] = [];
  private now: Assignment = UNASSIGNED;

  constructor(shards: number) {
    this.shards = shards;
  }

  get ids(): readonly string[] {
    return this.members.map(({ id }) => id);
  }

  /** Brokers join at the same time. */
  join(ids: readonly string[], version = '1.0.0'): void {
    this.apply([...this.members, ...ids.map((id) => ({ id, version, draining: false }))]);
  }

  /** Brokers disappear at the same time. */
  lose(ids: readonly string[]): void {
    this.apply(this.members.filter(({ id }) => !ids.includes(id)));
  }

  drain(id: string): void {
    this.apply(this.members.map((member) => ({ ...member, draining: member.draining || member.id === id })));
  }

  /** Discards the steps so far, which were only set-up. */
  begin(): void {
    this.steps.length = 0;
  }

  private apply(members: readonly Assignable[]): void {
    const before = this.now;
    const after = assign(before, members, { shards: this.shards });
    const changed = after.owners.filter((owner, shard) => owner !== before.owners[shard]);
    const open = members.filter(({ draining }) => !draining).map(({ id }) => id);
    const counts = open.map((id) => after.owners.filter((owner) => owner === id).length);
    this.steps.push({
      moved: changed.length,
      least: this.least(before, open),
      uneven: Math.max(...counts) - Math.min(...counts),
      got: Math.max(...open.map((id) => changed.filter((owner) => owner === id).length)),
    });
    this.members = [...members];
    this.now = after;
  }

  private least({ owners }: Assignment, open: readonly string[]): number {
    const held = open.map((id) => owners.filter((owner) => owner === id).length);
    const low = Math.floor(this.shards / open.length);
    const kept = held.reduce((sum, each) => sum + Math.min(each, low), 0);
    return this.shards - kept - Math.min(this.shards % open.length, held.filter((each) => each > low).length);
  }
}

const named = (from: number, to: number): string[] =>
  Array.from({ length: to - from }, (_, index) => `broker-${String(from + index).padStart(3, '0')}`);

/** The deterministic churn scenarios for a cluster of this size. */
export function churns(brokers: number, shards: number): readonly Churn[] {
  const scenarios: Record<string, (recorder: AssignmentRecorder) => void> = {
    'grows from one broker, one at a time': (recorder) => {
      recorder.join(named(0, 1));
      recorder.begin();
      for (let count = 1; count < brokers; count++) recorder.join(named(count, count + 1));
    },
    'all come at once': (recorder) => {
      recorder.join(named(0, 1));
      recorder.begin();
      recorder.join(named(1, brokers));
    },
    'shrinks to half, each drained first': (recorder) => {
      recorder.join(named(0, brokers));
      recorder.begin();
      for (const id of named(brokers / 2, brokers).toReversed()) {
        recorder.drain(id);
        recorder.lose([id]);
      }
    },
    'a third dies at once (a zone), and comes back': (recorder) => {
      recorder.join(named(0, brokers));
      recorder.begin();
      const zone = named(0, brokers).filter((_, index) => index % 3 === 0);
      recorder.lose(zone);
      recorder.join(zone);
    },
    'one dies and comes back, ten times': (recorder) => {
      recorder.join(named(0, brokers));
      recorder.begin();
      for (let time = 0; time < 10; time++) {
        recorder.lose(named(7, 8));
        recorder.join(named(7, 8));
      }
    },
    'a rolling update: each is drained, goes, and comes back newer': (recorder) => {
      recorder.join(named(0, brokers));
      recorder.begin();
      for (const id of named(0, brokers).toReversed()) {
        recorder.drain(id);
        recorder.lose([id]);
        recorder.join([`${id}-new`], '1.1.0');
      }
    },
    '1,000 changes by chance': (recorder) => {
      recorder.join(named(0, brokers));
      recorder.begin();
      const random = new SeededRandom(1);
      let next = brokers;
      for (let change = 0; change < 1000; change++) {
        const { ids } = recorder;
        const any = ids[random.below(ids.length)]!;
        if (ids.length < brokers * 0.8 || (random.below(2) === 0 && ids.length < brokers * 1.2))
          recorder.join(named(next, ++next));
        else recorder.lose([any]);
      }
    },
  };
  return Object.entries(scenarios).map(([name, run]) => {
    const recorder = new AssignmentRecorder(shards);
    run(recorder);
    return { name, steps: recorder.steps };
  });
}
