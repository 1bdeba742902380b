import { Cancellations } from '../../src/broker/tasks/cancel.ts';
import { fieldsOf } from '../../src/broker/owner/tasks/task-fields.ts';
import { Ingress } from '../../src/broker/ingress/ingress.ts';
import { Owner } from '../../src/broker/owner/owner.ts';
import { Router } from '../../src/broker/rpc/router.ts';
import { BatchAck } from '../../src/broker/ingress/batch-ack.ts';
import { ShardMap } from '../../src/core/placement/shard-map.ts';
import type { PlacementRule } from '../../src/core/placement/rules.ts';
import type { Pools } from '../../src/core/placement/pools.ts';
import { State } from '../../src/core/shard/task-table.ts';
import { MemoryLog } from '../../src/log/memory.ts';
import { Metrics } from '../../src/obs/metrics.ts';
import { taskHash } from '../../src/wire/native/task-scan.ts';
import type { CancelOutcome } from '../../src/wire/gen/agenthub/v1/session_pb.ts';
import type { TaskFields } from '../../src/wire/native/task.ts';
import { TextCache } from '../../src/wire/codec/text-cache.ts';
import { VirtualClock } from './clock.ts';
import { ownerOptions } from './owner.ts';
import { FakeCluster } from './peers.ts';
import { SeededRandom } from './random.ts';
import { batchOf, taskBytes } from './tasks.ts';

export const POOLS: Pools = [
  { name: 'default', first: 0, shards: 2 },
  { name: 'other', first: 2, shards: 3 },
];
export const SHARDS = 5;

/** A task and its location. */
export interface Found {
  readonly id: string;
  readonly mailbox: string;
  readonly shard: number;
  readonly dead: boolean;
  readonly attempts: number;
}

/** Two pools with an owner for each shard, and an ingress. */
export class PoolsFixture {
  readonly clock = new VirtualClock();
  readonly log = new MemoryLog({ clock: this.clock, shards: SHARDS });
  readonly metrics = new Metrics({ clock: this.clock, taskTypes: 10 });
  /** The shard maps of the gateway and of the owners. Either may learn of a change first. */
  readonly gatewayMap = this.shardMap();
  readonly ownerMap = this.shardMap();
  readonly ingress: Ingress;
  readonly owners: Owner[] = [];
  private version = 0;

  constructor() {
    const { clock, log, metrics } = this;
    this.ingress = new Ingress({
      log,
      shardMap: this.gatewayMap,
      clock,
      random: new SeededRandom(1),
      metrics,
      textCache: new TextCache(64),
      taskBytes: 1000,
      batchTasks: 1000,
      level: () => 2,
      checkDuplicates: (_shard, _entries, done) => done([]),
      capacity: {
        logFull: () => undefined,
        full: () => undefined,
        duplicateCheck: (_shard, hashes, answer) =>
          answer(
            undefined,
            Array.from(hashes, () => false),
          ),
        closed: () => undefined,
        recipients: () => 0,
        isExact: () => true,
      },
    });
    for (let shard = 0; shard < SHARDS; shard++) this.start(shard);
  }

  private shardMap(): ShardMap {
    return new ShardMap({ pools: POOLS, rules: { version: 0, defaultPool: 'default', rules: [] } });
  }

  /** Starts a new owner from the shard's log. */
  start(shard: number): void {
    const { clock, log, metrics, ingress } = this;
    this.owners[shard]?.stop();
    const owner = new Owner(
      ownerOptions({
        shard,
        clock,
        log,
        shardMap: this.ownerMap,
        random: new SeededRandom(shard),
        metrics,
        forward: (destination, source, messages, done) =>
          ingress.forward(destination, source, messages, done),
        isAway: () => false,
      }),
    );
    this.owners[shard] = owner;
    owner.follow(() => owner.begin(0, () => owner.deliver()));
    clock.advance(20);
  }

  publish(...tasks: readonly Partial<TaskFields>[]): void {
    const { bytes, ranges } = batchOf(...tasks.map(taskBytes));
    const ack = new BatchAck(tasks.length, () => {});
    this.ingress.publish(bytes, ranges, {
      origin: '',
      namespace: '',
      guard: () => undefined,
      ack,
      assigned() {},
      recipients() {},
    });
    this.clock.advance(5);
  }

  /** Changes the placement rules, first for the gateway or first for the owners. */
  applyRules(rules: readonly PlacementRule[], gatewayFirst: boolean, between: () => void = () => {}): void {
    const layout = { pools: POOLS, rules: { version: ++this.version, defaultPool: 'default', rules } };
    const changes = [
      () => this.gatewayMap.change(layout),
      () => {
        this.ownerMap.change(layout);
        for (const owner of this.owners) owner.migrator.scanAll();
      },
    ];
    for (const change of gatewayFirst ? changes : changes.reverse()) {
      change();
      between();
    }
  }

  /** Dead-letters a task, as retention would. */
  deadLetter(id: string): void {
    for (const owner of this.owners) {
      const { tasks } = owner.state;
      for (const slot of [...tasks.slots()])
        if (fieldsOf(owner.state, slot).id === id)
          owner.transitions.expire(slot, 'retention', 'not delivered', this.clock.now());
    }
    this.clock.advance(5);
  }

  /** Completes a task, as a worker would. */
  complete(id: string): void {
    for (const owner of this.owners) {
      const { tasks } = owner.state;
      for (const slot of [...tasks.slots()])
        if (fieldsOf(owner.state, slot).id === id)
          owner.transitions.succeed(slot, 'ann', undefined, this.clock.now());
    }
    this.clock.advance(5);
  }

  /** Cancels a task through the gateway, and returns the outcome. */
  cancel(mailbox: string, id: string): CancelOutcome | undefined {
    const { clock, gatewayMap, owners } = this;
    const { cluster } = new FakeCluster(clock).add('a');
    const shards = { count: SHARDS, owner: (shard: number) => owners[shard] };
    const cancellations = new Cancellations(new Router({ cluster, peers: undefined, clock, shards }), {
      shardMap: gatewayMap,
      shards,
      mailboxOf: (base) => {
        const hash = new Uint32Array(4);
        taskHash(owners[0]!.idKey, base, id, hash);
        return gatewayMap.partitionOf(base, hash[1]!);
      },
      shardOf: (at) => gatewayMap.shardOf(at),
    });
    let result: CancelOutcome | undefined;
    cancellations.cancel(mailbox, id, '', (_error, outcome) => (result = outcome));
    clock.advance(1000);
    return result;
  }

  settle(): void {
    for (let turn = 0; turn < 4; turn++) {
      for (const owner of this.owners) owner.migrator.reconsider();
      this.clock.advance(1000);
    }
  }

  get tasks(): Found[] {
    return this.owners.flatMap((owner) => {
      const { tasks, mailboxes } = owner.state;
      const slots = [...tasks.slots()].sort((a, b) => tasks.order[a]! - tasks.order[b]!);
      return slots.map((slot) => ({
        id: fieldsOf(owner.state, slot).id,
        mailbox: mailboxes.name(tasks.mailbox[slot]!),
        shard: owner.shard,
        dead: tasks.state[slot] === State.dead,
        attempts: tasks.attempts[slot]!,
      }));
    });
  }
}
