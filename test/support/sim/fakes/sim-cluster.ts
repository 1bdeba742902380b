import type { ClusterListener, LoadReport } from '../../../../src/cluster/cluster.ts';
import type { MembershipOptions } from '../../../../src/cluster/membership.ts';
import { Membership } from '../../../../src/cluster/membership.ts';
import type { HubError } from '../../../../src/std/errors.ts';
import type { LogFields } from '../../../../src/std/logger.ts';
import { silent } from '../../../../src/std/logger.ts';
import { readAssignment } from '../../../../src/wire/documents/cluster-documents.ts';
import { FEATURE_LEVEL } from '../../../../src/wire/feature-level.ts';
import { VirtualClock } from '../../clock.ts';
import { SeededRandom } from '../../random.ts';
import { ProcessClock } from './process-clock.ts';
import type { SimBusEnd } from './sim-bus.ts';
import { SimBus } from './sim-bus.ts';
import type { SimStoreEnd } from './sim-store.ts';
import { SimStore } from './sim-store.ts';

/** Numbers of shards by broker. */
type Counts = Partial<Record<'a' | 'b' | 'c' | 'd', number>>;

type PoolOptions = Pick<MembershipOptions, 'pool' | 'residency' | 'claimTags'>;

const IDLE: LoadReport = {
  loadScore: 0,
  agents: 0,
  sessions: 0,
  tasksPerSecond: 0,
  full: [],
  recipients: [],
};

/** Memberships of many brokers on one virtual clock. */
export class SimCluster {
  readonly random: SeededRandom;
  readonly clock: VirtualClock;
  readonly bus: SimBus;
  readonly store: SimStore;
  readonly shards: number;
  readonly members = new Map<string, SimMember>();

  constructor({ seed = 1, shards = 8 } = {}) {
    this.random = new SeededRandom(seed);
    this.clock = new VirtualClock({ random: () => this.random.float() });
    this.bus = new SimBus(this.random);
    this.store = new SimStore(this.clock, this.random);
    this.shards = shards;
  }

  /** Starts a broker, which joins as time passes. */
  start(id: string, options: Partial<MembershipOptions['member']> = {}, pool: PoolOptions = {}): SimMember {
    const member = new SimMember(this, id, options, pool);
    this.members.set(id, member);
    return member;
  }

  /** Starts brokers one after the other, and lets the assignment settle. */
  join(...ids: string[]): SimMember[] {
    const joined = ids.map((id) => {
      const member = this.start(id);
      this.until(() => member.joined);
      return member;
    });
    this.clock.advance(100);
    return joined;
  }

  /** The owner of each shard, according to the store; empty if there is no valid assignment. */
  get owners(): readonly string[] {
    try {
      return readAssignment(this.store.entries.get('assignment')?.value ?? '').owners;
    } catch {
      return [];
    }
  }

  /** How many shards are assigned to each broker. */
  get counts(): Counts {
    const counts: Counts = {};
    for (const owner of this.owners as (keyof Counts)[]) counts[owner] = (counts[owner] ?? 0) + 1;
    return counts;
  }

  /** Lets time pass until `holds` returns true, and returns how long that took, in milliseconds. */
  until(holds: () => boolean, withinMs = 60_000): number {
    const from = this.clock.now();
    this.clock.run(() => holds() || this.clock.now() - from > withinMs);
    if (!holds()) throw new Error(`it does not hold within ${withinMs} ms: ${String(holds)}`);
    return this.clock.now() - from;
  }
}

/** One of the brokers of a {@link SimCluster}. */
export class SimMember implements ClusterListener {
  readonly id: string;
  readonly life: ProcessClock;
  readonly bus: SimBusEnd;
  readonly store: SimStoreEnd;
  readonly cluster: Membership;
  joined = false;
  left = false;
  error: HubError | undefined;
  /** Its notifications, in order. */
  readonly notifications: string[] = [];
  /** The warnings and errors that it has logged, in order. */
  readonly warnings: { fields: LogFields; message: string }[] = [];
  /** Handlers for these notifications, if a test sets any. */
  react: Partial<ClusterListener> = {};
  loadReport = IDLE;

  constructor(
    world: SimCluster,
    id: string,
    options: Partial<MembershipOptions['member']>,
    pool: PoolOptions = {},
  ) {
    this.id = id;
    this.life = new ProcessClock(world.clock);
    this.bus = world.bus.end(id, this.life.steady);
    this.store = world.store.end(this.life.steady);
    const warn = (fields: LogFields, message: string): void => void this.warnings.push({ fields, message });
    this.cluster = new Membership({
      bus: this.bus,
      store: this.store,
      clock: this.life,
      random: world.random,
      logger: { ...silent, warn, error: warn },
      member: { id, address: `${id}:50051`, version: '1.0.0', level: FEATURE_LEVEL, ...options },
      shards: world.shards,
      ...pool,
      loadReport: () => this.loadReport,
    });
    this.cluster.start(this, (error) => {
      this.error = error;
      this.joined = error === undefined;
    });
  }

  assignmentChanged(): void {
    this.notifications.push('assignment');
    this.react.assignmentChanged?.();
  }

  layoutChanged(): void {
    this.notifications.push('layout');
    this.react.layoutChanged?.();
  }

  claimChanged(shard: number): void {
    this.notifications.push(`claim ${shard}`);
    this.react.claimChanged?.(shard);
  }

  membersChanged(): void {
    this.notifications.push('members');
    this.react.membersChanged?.();
  }

  handoverRequested(shard: number, by: string): void {
    this.notifications.push(`wanted ${shard} by ${by}`);
    this.react.handoverRequested?.(shard, by);
  }

  levelExceeded(error: HubError): void {
    this.notifications.push('outgrown');
    this.error = error;
    this.react.levelExceeded?.(error);
  }

  /** The ids of the brokers that it considers live. */
  get visibleMembers(): string[] {
    return this.cluster.members().map(({ id }) => id);
  }

  /** Kills it without warning. */
  kill(): void {
    this.life.end();
    this.bus.connect(false);
    this.store.connect(false);
  }

  /** Cuts or restores its connections to the bus and the store. */
  connect(connected: boolean): void {
    this.bus.connect(connected);
    this.store.connect(connected);
  }

  /** Makes it leave gracefully. */
  stop(): void {
    this.cluster.stop(() => {
      this.left = true;
    });
  }
}
