import { equals, fromBinary } from '@bufbuild/protobuf';
import { blobOf, packOf } from '../../../src/broker/owner/offload/pack-name.ts';
import { NO_LISTENER } from '../../../src/broker/owner/log/state-listener.ts';
import { entryOf, fieldsOf } from '../../../src/broker/owner/base/task-fields.ts';
import { payloadIn, storedPosition } from '../../../src/broker/payloads/upload-format.ts';
import { loadResult } from '../../../src/broker/tasks/task-content.ts';
import type { Found } from '../../../src/broker/tasks/views.ts';
import type { PackRange } from '../../../src/core/shard/packs.ts';
import { lengthOf } from '../../../src/core/shard/packs.ts';
import type { SealedBlob, SealedPart } from '../../../src/core/shard/sealed-parts.ts';
import type { ShardState } from '../../../src/core/shard/state.ts';
import { Kind, State } from '../../../src/core/shard/task-table.ts';
import type { Result } from '../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { ResultSchema, TaskSchema } from '../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { joinResults } from '../../../src/wire/native/streams/sealed-events.ts';
import { readTaskRecord } from '../../../src/wire/native/streams/task-record.ts';
import { entryBody } from '../../../src/wire/records/entry.ts';
import { NO_BLOB_FAULTS, SimBlobStore } from './fakes/blob-store.ts';
import type { TaskHistory } from './checkers/ledger.ts';
import { InvariantViolation } from './checkers/ledger.ts';
import type { ObserveShard } from './checkers/shadows.ts';
import { referencesOf } from './checkers/snapshot.ts';
import type { StreamEnvironment } from './traffic/stream-environment.ts';

/** Enough for the next listing of the packs, and for a rewrite, in milliseconds. */
const CLEANUP_MS = 100_000;

/** Runs a world until `done`. @throws InvariantViolation after the timeout */
type Until = (what: string, done: () => boolean, timeoutMs: number) => void;

/** Gives a world a tiny cache and a blob store with faults, and checks the guarantees for packs. */
export class Offloading {
  readonly cacheBytes: number;
  readonly blobs: SimBlobStore;
  private readonly world: StreamEnvironment;
  /** The reference states, by shard. */
  private readonly states: ShardState[] = [];

  /** @param slowdown how many times slower everything is than in the single-broker simulation */
  constructor(world: StreamEnvironment, slowdown: number) {
    const { clock, random } = world;
    this.world = world;
    this.cacheBytes = 1024 << random.below(7);
    this.blobs = new SimBlobStore({
      clock,
      random,
      latencyMs: [0.1, 1, 4][random.below(3)]! * slowdown,
      deleted: ({ group, name }) => {
        world.trace(() => `    the blob ${group}/${name} is deleted`);
        if (typeof group === 'number') this.checkReferences(group);
      },
    });
    this.injectFaults(60 * slowdown, random.chance(0.6));
  }

  readonly observe: ObserveShard = (shard, state) => {
    this.states[shard] = state;
    return { ...NO_LISTENER, deadLettered: (slot) => this.checkDeadLetter(state, slot) };
  };

  /** The bytes that were written to a range, whatever has happened to its pack since. */
  readonly written = (shard: number, { pack, offset, length }: PackRange): Buffer =>
    this.blobs.get(blobOf(shard, pack))!.bytes.subarray(offset, offset + length);

  /** The events of a sealed part, with their results. */
  sealedEvents({ events, results }: SealedPart): Uint8Array {
    const read = ({ id, size }: SealedBlob): Uint8Array => {
      const blob = { group: 'uploads', name: id } as const;
      if (!this.blobs.isReadable(blob)) throw new InvariantViolation(`the sealed blob ${id} is not stored`);
      return payloadIn(id, this.blobs.get(blob)!.bytes.subarray(0, storedPosition(size)), size)!;
    };
    return results ? joinResults(read(events), read(results)) : read(events);
  }

  /** Checks that every pack to which the log of a shard refers is committed and not deleted. */
  checkReferences(shard: number): void {
    for (const pack of referencesOf(this.states[shard]!).keys()) {
      const blob = blobOf(shard, pack);
      if (!this.blobs.isReadable(blob))
        this.fail(`shard ${shard} refers to the pack ${blob.name}, which is not stored`);
    }
  }

  /** The kept result of a task, if it is offloaded. Its owner must read back the same. */
  keptResult(found: Found): Result | undefined {
    const { shard, state } = found.owner;
    const range = 'slot' in found || found.kept === undefined ? undefined : state.offloaded.get(found.kept);
    if (!range) return undefined;
    const kept = fromBinary(ResultSchema, entryBody(this.written(shard, range), 0));
    loadResult(found, (error, read) => {
      if (error?.code === 'unavailable') return;
      if (!read || !(equals(ResultSchema, kept, read) || this.world.ledger.isDamagedResult(read)))
        this.fail(`the kept result of ${kept.taskId} has changed`);
    });
    return kept;
  }

  /** Checks that the records in the history have the payloads of their tasks. */
  checkRecords(records: Iterable<Uint8Array>): void {
    const { ledger } = this.world;
    for (const record of records) {
      const { to, id, payload } = fromBinary(TaskSchema, readTaskRecord(record).task);
      if (payload.length > 0) ledger.checkPayload(payload);
      else if (ledger.find(to, id).damagedPacks.task.length === 0)
        throw new InvariantViolation(`the record of ${id} has no payload`);
    }
  }

  /** Checks that memory and packs are freed. Call last, because it purges the dead letters and the kept results. */
  checkCleanup(until: Until): void {
    const { world, states, blobs, cacheBytes } = this;
    const fit = (): boolean => world.brokers.every(({ cache }) => cache.bytes <= cacheBytes / 2);
    const areDense = (): boolean => !states.some((_, shard) => this.hasSparsePack(shard));
    const areGone = (): boolean => {
      this.purge();
      return states.every((_, shard) => blobs.list(shard).length === 0);
    };
    until('the contents fit into the cache', fit, CLEANUP_MS);
    until('no pack is sparse', areDense, CLEANUP_MS);
    until('no pack is left', areGone, CLEANUP_MS);
  }

  /** Damaged ranges can't be rewritten, so their packs don't count. */
  private hasSparsePack(shard: number): boolean {
    const references = referencesOf(this.states[shard]!);
    return this.blobs.list(shard).some(({ name, size }) => {
      const ranges = references.get(packOf(name)!);
      return (
        ranges && lengthOf(ranges) <= size / 2 && this.blobs.get({ group: shard, name })!.damage.size === 0
      );
    });
  }

  private purge(): void {
    const { brokers, clock } = this.world;
    for (const { state, tasks } of brokers.flatMap(({ owners }) => owners)) {
      for (const slot of state.tasks.slots())
        if (state.tasks.state[slot] === State.dead) tasks.repairs.purge(slot, clock.now());
    }
  }

  private injectFaults(maxPauseMs: number, damages: boolean): void {
    const { clock, random, faultsStopped } = this.world;
    const rate = (): number => [0, 0, 0, 0.1, 0.5][random.below(5)]!;
    this.blobs.faults = faultsStopped
      ? NO_BLOB_FAULTS
      : { slow: rate() / 2, failure: rate(), misread: rate() };
    if (faultsStopped) return;
    if (damages) this.states.forEach((state, shard) => this.damage(shard, state));
    clock.after(random.float() * maxPauseMs, () => this.injectFaults(maxPauseMs, damages));
  }

  /** Flips a bit in the entry or the saved state of a random task or result, if that is offloaded. */
  private damage(shard: number, state: ShardState): void {
    const { random } = this.world;
    const slots = [...state.tasks.slots()];
    const slot = slots[random.below(slots.length)];
    if (slot === undefined) return;
    const range = state.offloadedOf(slot)?.[random.chance(0.5) ? 'entry' : 'state'];
    const history = range && this.historyAt(state, slot);
    if (!history) return;
    const blob = blobOf(shard, range.pack);
    const kind = state.tasks.kind[slot] === Kind.result ? 'result' : 'task';
    this.world.trace(() => `*** the ${kind} ${history.id} is damaged in ${shard}/${blob.name}`);
    this.blobs.get(blob)!.damage.add(range.offset + random.below(range.length));
    history.damagedPacks[kind].push(`${shard}/${blob.name}`);
  }

  private checkDeadLetter(state: ShardState, slot: number): void {
    const { reason, error } = state.deadLetters.get(slot)!;
    if (state.isKept(slot) || (reason !== 'unreadable' && !error.includes('is damaged'))) return;
    const { id } = fieldsOf(state, slot);
    const history = this.historyAt(state, slot);
    if (!history?.damagedPacks.task.length) this.fail(`the intact task ${id} is a dead letter: ${error}`);
    else if (reason !== 'unreadable' || !history.namesDamage('task', error))
      this.fail(`the dead letter ${id} does not name its damage: ${reason}, ${error}`);
  }

  /** `undefined` for a copy of a broadcast, and if the broker has assigned the id. */
  private historyAt(state: ShardState, slot: number): TaskHistory | undefined {
    const body = entryBody(entryOf(state, slot), 0);
    const message = fromBinary(state.tasks.kind[slot] === Kind.result ? ResultSchema : TaskSchema, body);
    const id = 'taskId' in message ? message.taskId : message.id;
    return id.startsWith('t') && message.to !== '*' ? this.world.ledger.find(message.to, id) : undefined;
  }

  /** The world throws the violation after its current step. A broker or a replay would catch it. */
  private fail(message: string): void {
    this.world.ledger.violation ??= new InvariantViolation(message);
  }
}
