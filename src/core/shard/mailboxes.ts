import { grown } from '../../std/collections/typed-array.ts';
import { deadMailbox, isReplyQueue, keptMailbox } from '../mailbox-name.ts';
import { DEFAULT_NAMESPACE, isBroadcast, isIn, namespaceOf } from '../namespace.ts';

/** The kind of a mailbox. Derived from the name once, because reading the name usually misses the CPU cache. */
const Role = { tasks: 0, reply: 1, replyQueue: 2, queuePart: 3, kept: 4, dead: 5, broadcast: 6 } as const;

const DEAD = deadMailbox('');
const KEPT = keptMailbox('');

/**
 * The mailboxes of a shard, numbered with small integers. A mailbox exists as long as it holds a task or something else
 * refers to it, so unused names cost nothing.
 */
export class Mailboxes {
  /** The tasks that are not leased, including delayed and suspended ones, and schedules. */
  queued = new Uint32Array(0);
  schedules = new Uint32Array(0);
  suspended = new Uint32Array(0);
  leased = new Uint32Array(0);
  /** The size in bytes of the envelopes and payloads of all its tasks. */
  bytes = new Float64Array(0);
  private readonly names: (string | undefined)[] = [];
  private readonly ids = new Map<string, number>();
  private readonly free: number[] = [];
  private references = new Uint32Array(0);
  private roles = new Uint8Array(0);
  private inDefaultNamespace = new Uint8Array(0);
  private queueParts = 0;
  private readonly sizeByNamespace = new Map<string, number>();
  private readonly isHome: (replyQueue: string) => boolean;

  /** `isHome` tells whether this shard has the reply mailbox that a reply queue belongs to. */
  constructor(isHome: (replyQueue: string) => boolean = () => true) {
    this.isHome = isHome;
  }

  get size(): number {
    return this.ids.size;
  }

  /** The number of mailboxes for reports and limits, in which a reply queue counts only in its home shard. */
  get countedSize(): number {
    return this.ids.size - this.queueParts;
  }

  /** The share of {@link countedSize} that belongs to a namespace other than the default one. */
  sizeOf(namespace: string): number {
    return this.sizeByNamespace.get(namespace) ?? 0;
  }

  /** One more than the highest id ever used. The counts of an id that is not in use are 0. */
  get end(): number {
    return this.names.length;
  }

  /** The id of a mailbox, or -1 if it does not exist. */
  find(name: string): number {
    return this.ids.get(name) ?? -1;
  }

  name(id: number): string {
    const name = this.names[id];
    if (name === undefined) throw new RangeError(`no mailbox ${id}`);
    return name;
  }

  /** Whether the mailbox is the reply queue of a single session. */
  isReplyQueue(id: number): boolean {
    return this.roles[id] === Role.replyQueue || this.roles[id] === Role.queuePart;
  }

  /** Whether the mailbox is a reply queue outside its home shard, the shard of its agent's reply mailbox. */
  isQueuePart(id: number): boolean {
    return this.roles[id] === Role.queuePart;
  }

  /** Whether the mailbox holds kept results. */
  isKept(id: number): boolean {
    return this.roles[id] === Role.kept;
  }

  /** Whether the mailbox holds results, waiting or kept. */
  isForResults(id: number): boolean {
    return this.roles[id] === Role.reply || this.isReplyQueue(id) || this.isKept(id);
  }

  /** Whether the mailbox is that of an agent or a capability. */
  isForTasks(id: number): boolean {
    return this.roles[id] === Role.tasks;
  }

  /** Whether the mailbox holds dead letters. */
  isForDeadLetters(id: number): boolean {
    return this.roles[id] === Role.dead;
  }

  /** The namespace of the mailbox. Reads no name in the default namespace. */
  namespace(id: number): string {
    return this.inDefaultNamespace[id] ? DEFAULT_NAMESPACE : namespaceOf(this.name(id));
  }

  /** Whether the id is in use. */
  has(id: number): boolean {
    return this.names[id] !== undefined;
  }

  /** Adds a reference to a mailbox, which is created if necessary, and returns its id. */
  acquire(name: string): number {
    let id = this.ids.get(name);
    if (id === undefined) {
      id = this.free.pop() ?? this.names.length;
      if (id >= this.queued.length) this.grow();
      this.names[id] = name;
      this.ids.set(name, id);
      this.roles[id] = this.roleOf(name);
      this.inDefaultNamespace[id] = Number(isIn(DEFAULT_NAMESPACE, name));
      this.count(id, 1);
    }
    this.references[id]!++;
    return id;
  }

  retain(id: number): void {
    this.references[id]!++;
  }

  /** Removes a reference. The mailbox is deleted with its last reference. */
  release(id: number): void {
    if (--this.references[id]! > 0) return;
    this.count(id, -1);
    this.ids.delete(this.name(id));
    this.names[id] = undefined;
    this.free.push(id);
  }

  /** Call when the placement has changed, which may change the home shards of reply queues. */
  recount(): void {
    for (let id = 0; id < this.end; id++) {
      if (!this.isReplyQueue(id) || !this.has(id)) continue;
      this.count(id, -1);
      this.roles[id] = this.roleOf(this.name(id));
      this.count(id, 1);
    }
  }

  *entries(): IterableIterator<[string, number]> {
    yield* this.ids;
  }

  private roleOf(name: string): number {
    if (isReplyQueue(name)) return this.isHome(name) ? Role.replyQueue : Role.queuePart;
    if (name.startsWith('reply:')) return Role.reply;
    if (name.startsWith(DEAD)) return name.startsWith(KEPT) ? Role.kept : Role.dead;
    return isBroadcast(name) ? Role.broadcast : Role.tasks;
  }

  private count(id: number, change: number): void {
    if (this.isQueuePart(id)) this.queueParts += change;
    if (this.isQueuePart(id) || this.inDefaultNamespace[id]) return;
    const namespace = this.namespace(id);
    const size = this.sizeOf(namespace) + change;
    if (size > 0) this.sizeByNamespace.set(namespace, size);
    else this.sizeByNamespace.delete(namespace);
  }

  private grow(): void {
    const size = Math.max(16, this.queued.length * 2);
    this.queued = grown(this.queued, size);
    this.schedules = grown(this.schedules, size);
    this.suspended = grown(this.suspended, size);
    this.leased = grown(this.leased, size);
    this.bytes = grown(this.bytes, size);
    this.references = grown(this.references, size);
    this.roles = grown(this.roles, size);
    this.inDefaultNamespace = grown(this.inDefaultNamespace, size);
  }
}
