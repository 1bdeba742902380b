import type { BlobInfo } from '../../log/blob-store.ts';
import { isWithinShare } from '../../std/fair-shares.ts';
import type { UploadId } from './upload-format.ts';
import { parseMarker, parseUploadId } from './upload-format.ts';

/**
 * In how many consecutive scans a blob must be unreferenced. A scan can miss a reference that is forwarded meanwhile,
 * which happens at most three times: to the root of its tree, to its mailbox, and in a migration.
 */
export const MIN_SCANS = 4;
/** What an upload counts at least, so that quotas also bound the number of uploads. */
const MIN_BYTES = 4096;

/** The scopes of quotas. `mailbox` and `namespace` count the payloads of tasks apart from results. */
export const SCOPES = ['mailbox', 'namespace', 'store'] as const;

/** A number of bytes for each of the {@link SCOPES}. */
export type ScopeBytes = Record<(typeof SCOPES)[number], number>;

interface Entry {
  /** `undefined` for a marker. */
  readonly id: UploadId | undefined;
  bytes: number;
  /** The consecutive scans in which the blob was unreferenced and unused, and when the first one ended. */
  scans: number;
  since: number;
  /** Whether the blob is being deleted, or was. */
  isCondemned: boolean;
}

/** Tracks the size and the use of all uploads, and decides which to delete. Pure, and rebuilt from a listing. */
export class UploadLedger {
  readonly #entries = new Map<string, Entry>();

  get isEmpty(): boolean {
    return this.#entries.size === 0;
  }

  /** Adds the blobs of a listing, except those with names of a later version, and forgets the deleted ones. */
  listed(blobs: readonly BlobInfo[]): void {
    const names = new Set(blobs.map(({ name }) => name));
    for (const [name, { isCondemned }] of this.#entries)
      if (isCondemned && !names.has(name)) this.#entries.delete(name);
    for (const { name, size } of blobs) {
      const entry = this.#entries.get(name);
      if (entry) entry.bytes = Math.max(entry.bytes, size);
      else if (parseUploadId(name) ?? parseMarker(name)) this.#set(name, size);
    }
  }

  /**
   * Sets the size of an upload, unless the uploads of a scope would then exceed `room`. Returns that scope.
   *
   * @param isShared whether the namespace gets only its share of the store
   */
  reserve(name: string, bytes: number, room: ScopeBytes, isShared = false): keyof ScopeBytes | undefined {
    const { isResult, namespaceHash, mailboxHash } = parseUploadId(name)!;
    const used = { mailbox: bytes, namespace: bytes, store: bytes };
    for (const [other, { id, bytes: size, isCondemned }] of this.#entries) {
      if (other === name || isCondemned) continue;
      used.store += size;
      if (id?.isResult !== isResult || id.namespaceHash !== namespaceHash) continue;
      used.namespace += size;
      if (id.mailboxHash === mailboxHash) used.mailbox += size;
    }
    const store = { limit: room.store, total: used.store - bytes, own: used.namespace - bytes };
    const exceedsShare = isShared && !isWithinShare(store, bytes);
    const full = SCOPES.find((scope) => used[scope] > room[scope] || (scope === 'store' && exceedsShare));
    if (!full && this.touch(name)) this.#set(name, bytes);
    return full;
  }

  /** Restarts the grace time of an upload. Returns false if it is too late. */
  touch(name: string): boolean {
    const entry = this.#entries.get(name);
    if (entry) entry.scans = 0;
    return entry?.isCondemned !== true;
  }

  /** Restarts the grace time of all uploads. */
  touchAll(): void {
    for (const entry of this.#entries.values()) entry.scans = 0;
  }

  /** Frees the quota of an upload that has failed. */
  abandon(name: string): void {
    const entry = this.#entries.get(name);
    if (entry) entry.isCondemned = true;
  }

  /** Records a scan that has ended at `now`, and returns the blobs to delete. */
  scanned(isReferenced: (name: string) => boolean, now: number, graceMs: number): string[] {
    const condemned: string[] = [];
    for (const [name, entry] of this.#entries) {
      if (isReferenced(name)) entry.scans = 0;
      else if (++entry.scans === 1) entry.since = now;
      entry.isCondemned ||= entry.scans >= MIN_SCANS && now - entry.since >= graceMs;
      if (entry.isCondemned) condemned.push(name);
    }
    return condemned;
  }

  #set(name: string, bytes: number): void {
    this.#entries.set(name, {
      id: parseUploadId(name),
      bytes: Math.max(bytes, MIN_BYTES),
      scans: 0,
      since: 0,
      isCondemned: false,
    });
  }
}
