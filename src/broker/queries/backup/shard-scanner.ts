import { isBroadcast } from '../../../core/namespace.ts';
import type { EndedRecord } from '../../../core/shard/pending-records.ts';
import type { StateView } from '../../../core/shard/state-view.ts';
import { Kind, NONE, orderOf, State } from '../../../core/shard/task-table.ts';
import { taskKey } from '../../../core/task-name.ts';
import type { History } from '../../../history/history.ts';
import type { Log } from '../../../log/log.ts';
import type { Clock } from '../../../std/clock.ts';
import { promised, succeeded } from '../../../std/done.ts';
import { HubError, toHubError } from '../../../std/errors.ts';
import { waitFor } from '../../../std/wait-for.ts';
import type { BackupItem, ImportedTask } from '../../../wire/gen/agenthub/v1/admin_pb.ts';
import { storableRecord } from '../../../wire/native/streams/storable-record.ts';
import { encodeIdGroup } from '../../../wire/records/id-group.ts';
import { groupIds } from '../../owner/base/id-groups.ts';
import { truncateTranscript } from '../../owner/streams/transcripts.ts';
import type { OwnerView } from '../../owner/view.ts';
import { firstPage, itemOf, PAGE_BYTES } from './page.ts';
import type { ShardPosition } from './position.ts';
import { damaged, exportedBytes, exportTask } from './task-export.ts';

/** The average number of ids in a page. Each may have its own mailbox. */
const PAGE_IDS = 5000;

/** Items of a shard, and the position after them. */
export interface ShardPage {
  readonly items: BackupItem[];
  readonly next: ShardPosition;
}

interface ScannerBroker {
  readonly log: Log;
  readonly history: History;
}
type Step<Name> = Extract<ShardPosition, { step: Name }>;

/** Reads the shards of this broker for backups, while they keep changing. */
export class ShardScanner {
  readonly #broker: ScannerBroker;
  readonly #clock: Clock;
  /** Caches the sorted orders of a shard during a scan. They are complete up to `until`. */
  readonly #sorted = new WeakMap<StateView, { readonly until: number; readonly orders: Float64Array }>();

  constructor(broker: ScannerBroker, clock: Clock) {
    this.#broker = broker;
    this.#clock = clock;
  }

  /** Reads the page at a position. Rejects with `aborted` while messages to other shards are stuck. */
  async page(owner: OwnerView, position: ShardPosition): Promise<ShardPage> {
    await succeeded((done) => owner.log.readBarrier.waitForEnd(done));
    switch (position.step) {
      case 'tasks':
        return this.#tasks(owner, position);
      case 'outbox':
        await this.#waitUntil(owner, () => owner.state.outbox.oldest() > position.sequence);
        return { items: [], next: { step: 'scanned', until: position.until } };
      case 'records':
        return this.#records(owner, position);
      case 'ids':
        return this.#ids(owner, position);
      case 'scanned':
        return { items: [], next: position };
    }
  }

  async #tasks(owner: OwnerView, position: Step<'tasks'>): Promise<ShardPage> {
    const { state } = owner;
    const { order, kind } = state.tasks;
    const { after, until = lastOrder(state), omitsRoots } = position;
    const slots = firstPage(this.#slotsBetween(state, after, until), (slot) => exportedBytes(state, slot));
    if (slots.length === 0) {
      this.#sorted.delete(state);
      return { items: [], next: { step: 'outbox', sequence: state.sequence, until } };
    }
    const next = { ...position, after: order[slots.at(-1)!]!, until };
    // These end by themselves, and leave tasks or results for the next pass.
    const isMessage = (slot: number): boolean =>
      kind[slot] === Kind.broadcast || kind[slot] === Kind.treeMessage;
    const messages = slots.filter(isMessage).map((slot) => order[slot]!);
    const exported = slots.filter((slot) => !isMessage(slot) && !(omitsRoots && isRoot(state, slot)));
    const items = await Promise.all(exported.map((slot) => this.#task(owner, slot).catch(damageItem)));
    await this.#waitUntil(owner, () => messages.every((message) => hasEnded(state, message)));
    return { items, next };
  }

  async #task(owner: OwnerView, slot: number): Promise<BackupItem> {
    const source = { generation: this.#broker.log.generation, now: this.#clock.now() };
    const value = await promised<ImportedTask>((done) => exportTask(owner, slot, source, done));
    return itemOf({ case: 'task', value });
  }

  *#slotsBetween(state: StateView, after: number, until: number): Generator<number> {
    let sorted = this.#sorted.get(state);
    if (!sorted || sorted.until < until) {
      const orders = new Float64Array(state.tasks.count);
      let count = 0;
      for (const slot of state.tasks.slots()) orders[count++] = state.tasks.order[slot]!;
      this.#sorted.set(state, (sorted = { until: lastOrder(state), orders: orders.sort() }));
    }
    const { orders } = sorted;
    for (const order of orders.subarray(countUpTo(orders, after), countUpTo(orders, until))) {
      const slot = state.at(order);
      if (slot !== NONE) yield slot;
    }
  }

  #ids({ state, shard }: OwnerView, position: Step<'ids'>): ShardPage {
    const { dedup } = state;
    const recent = dedup.recentChosen(this.#clock.now());
    const { part, parts = Math.max(1, Math.ceil(recent.length / PAGE_IDS)) } = position;
    const entries = recent.filter((entry) => dedup.hashWord(entry, 2) % parts === part);
    // Every shard has the id of a broadcast.
    const items = groupIds(state, entries, ({ to }) => shard === 0 || !isBroadcast(to)).map((group) => {
      const generation = group.generation || this.#broker.log.generation;
      return itemOf({ case: 'endedIds', value: encodeIdGroup({ ...group, generation }) });
    });
    return {
      items,
      next: part + 1 < parts ? { ...position, part: part + 1, parts } : { step: 'scanned', until: 0 },
    };
  }

  async #records(
    owner: OwnerView,
    { after, until = owner.state.sequence }: Step<'records'>,
  ): Promise<ShardPage> {
    const pending = [...owner.state.records.values()]
      .map(({ mailbox, id, sequence }) => ({ mailbox, id, sequence, key: taskKey({ mailbox, id }) }))
      .filter(({ key, sequence }) => key > after && sequence <= until)
      .sort((a, b) => (a.key < b.key ? -1 : 1));
    const items: BackupItem[] = [];
    let last = after;
    let bytes = 0;
    // The size of an offloaded record is known only after it has been read.
    for (const { mailbox, id, key } of pending) {
      const record = owner.state.records.get(mailbox, id);
      if (!record) continue;
      const item = await this.#record(owner, record).catch(damageItem);
      if (item.item.case === 'record') bytes += item.item.value.length;
      if (items.length > 0 && bytes > PAGE_BYTES)
        return { items, next: { step: 'records', after: last, until } };
      items.push(item);
      last = key;
    }
    return { items, next: { step: 'scanned', until } };
  }

  async #record({ offload }: OwnerView, { mailbox, id, bytes }: EndedRecord): Promise<BackupItem> {
    try {
      const whole = await promised<Uint8Array>((done) => offload.contents.loadRecord(bytes, done));
      const value = truncateTranscript(storableRecord(this.#broker.history, mailbox, whole));
      return itemOf({ case: 'record', value });
    } catch (cause) {
      const error = toHubError(cause);
      throw error.code === 'corrupt' ? damaged('task record', id, mailbox, error) : error;
    }
  }

  async #waitUntil({ shard }: OwnerView, condition: () => boolean): Promise<void> {
    if (await waitFor(this.#clock, condition)) return;
    // The router would replace an `unavailable` with an error of its own.
    const message = `shard ${shard} has not passed on its results or tasks; another shard may be full or unavailable`;
    throw new HubError('aborted', message, { retryAfterMs: 100 });
  }
}

/** Turns damage into an item, so that the rest of the backup continues. Throws any other error. */
function damageItem(cause: unknown): BackupItem {
  const error = toHubError(cause);
  if (error.code !== 'corrupt') throw error;
  return itemOf({ case: 'damage', value: error.message });
}

function lastOrder({ sequence }: StateView): number {
  return orderOf(sequence + 1, 0) - 1;
}

function isRoot({ streams }: StateView, slot: number): boolean {
  return (streams.get(slot)?.ledger?.nodes.length ?? 0) > 0;
}

function hasEnded(state: StateView, order: number): boolean {
  const slot = state.at(order);
  return slot === NONE || state.tasks.state[slot] === State.dead;
}

function countUpTo(sorted: Float64Array, limit: number): number {
  let [low, high] = [0, sorted.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (sorted[middle]! <= limit) low = middle + 1;
    else high = middle;
  }
  return low;
}
