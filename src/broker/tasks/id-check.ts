import { CHOSEN_ID_MS } from '../../core/shard/chosen-ids.ts';
import { CHOSEN_RECORD_BYTES } from '../../core/shard/dedup.ts';
import type { IsKeyMoving } from '../../core/shard/moving-keys.ts';
import { CHOSEN_IDS_KEY } from '../../core/shard/moving-keys.ts';
import { Outcome } from '../../core/shard/state.ts';
import { NONE } from '../../core/shard/task-table.ts';
import type { Log } from '../../log/log.ts';
import { limitKeyOf } from '../../log/log.ts';
import type { Done } from '../../std/done.ts';
import type { HubError } from '../../std/errors.ts';
import { limitReached } from '../../std/errors.ts';
import { peerReader } from '../../wire/codec/bounded-reader.ts';
import { ByteWriter } from '../../wire/codec/bytes.ts';
import { FINGERPRINT_LEVEL } from '../../wire/feature-level.ts';
import { HOME_BYTES } from '../owner/log/checkpoint.ts';
import type { Owner } from '../owner/owner.ts';
import type { Codec } from '../rpc/method.ts';
import type { Router } from '../rpc/router.ts';
import type { ShardRpc } from '../rpc/shard-rpc.ts';
import type { ChosenId } from '../../core/shard/id-verdict.ts';
import { compare, IdVerdict } from '../../core/shard/id-verdict.ts';

/** The memory that an ended chosen id takes, with its part of a checkpoint, in bytes. */
const ID_BYTES = 128;
/** Ended ids may take this share of the memory watermark. */
const MEMORY_SHARE = 1 / 4;
/** A checkpoint of them may take this share of a log, so that it fits into the space that tasks leave free. */
const LOG_SHARE = 1 / 16;
/** A shard without room is asked again after this time, and its answer is used for at most the second, in milliseconds. */
const REFRESH_MS = 250;
const VALID_MS = 5000;

interface Query {
  readonly sequence: number;
  readonly ids: readonly ChosenId[];
}

interface Answer {
  /** The key of the limit that the shard's ids have reached, or ''. */
  readonly limit: string;
  readonly verdicts: readonly number[];
}

/**
 * Asks the local or remote owner of a shard whether chosen ids belong to other tasks. The answers also say whether the
 * shard has room for more ids.
 */
export class IdCheck {
  private readonly router: Router;
  private readonly log: Log;
  private readonly memoryMark: () => number;
  private readonly isKeyMoving: IsKeyMoving;
  private readonly rpc: ShardRpc<Query, Answer>;
  private readonly fullShards = new Map<number, { error: HubError; at: number; isAsking: boolean }>();

  /** `memoryMark` returns the current value of `limits.memoryHighWaterBytes`. */
  constructor(router: Router, log: Log, memoryMark: () => number, isKeyMoving: IsKeyMoving) {
    this.isKeyMoving = isKeyMoving;
    this.router = router;
    this.log = log;
    this.memoryMark = memoryMark;
    this.rpc = router.defineShardRpc(
      { name: 'ChosenIds', request: queries, response: answers },
      true,
      ({ sequence, ids }, [owner], done) =>
        owner.log.readBarrier.waitFor(sequence, () =>
          done(undefined, { limit: this.limitOf(owner), verdicts: ids.map((id) => verdictOf(owner, id)) }),
        ),
    );
  }

  /** Whether all brokers can read fingerprints. */
  get isSupported(): boolean {
    return this.router.options.cluster.level >= FINGERPRINT_LEVEL;
  }

  /** Calls `done` once, with the {@link IdVerdict} of each task, when the owner has applied the record `sequence`. */
  check(shard: number, sequence: number, ids: readonly ChosenId[], done: Done<readonly number[]>): void {
    this.rpc.call(shard, { sequence, ids }, (error, answer) => {
      if (error) return done(error, undefined);
      const at = this.router.options.clock.elapsed();
      if (answer.limit === '') this.fullShards.delete(shard);
      else this.fullShards.set(shard, { error: tooManyIds(answer.limit), at, isAsking: false });
      done(undefined, answer.verdicts);
    });
  }

  /** Whether ids of the mailbox may be on their way to another shard. */
  areMoving(mailbox: string): boolean {
    return this.isKeyMoving(mailbox, CHOSEN_IDS_KEY);
  }

  /** Whether a live broker serves the shard. */
  isServed(shard: number): boolean {
    const { shards, cluster } = this.router.options;
    const claim = cluster.claim(shard);
    return shards.owner(shard) !== undefined || (claim !== undefined && cluster.isLive(claim.broker));
  }

  /** The error if the shard has no room for more chosen ids. */
  full(shard: number): HubError | undefined {
    const known = this.fullShards.get(shard);
    if (!known) return undefined;
    const age = this.router.options.clock.elapsed() - known.at;
    if (age >= REFRESH_MS && !known.isAsking) {
      known.isAsking = true;
      this.check(shard, 0, [], () => (known.isAsking = false));
    }
    return age < VALID_MS ? this.fullShards.get(shard)?.error : undefined;
  }

  private limitOf(owner: Owner): string {
    const { shards, clock } = this.router.options;
    const { dedup } = owner.state;
    if (dedup.surplus === 0) return '';
    const usage = this.log.usage(owner.shard);
    const room = (this.memoryMark() * MEMORY_SHARE) / ID_BYTES;
    const owners = Array.from({ length: shards.count }, (_, shard) => shards.owner(shard) ?? []).flat();
    const total = owners.reduce((sum, { state }) => sum + state.dedup.surplus, 0);
    // A shard with few ids is not refused because of the others.
    const lacksMemory = total > room && dedup.surplus * owners.length >= room;
    if (!lacksMemory && dedup.surplus * (CHOSEN_RECORD_BYTES + HOME_BYTES) <= usage.limit * LOG_SHARE)
      return '';
    // Only a record releases ids, and a shard that refuses its tasks may write none.
    if (owner.serving && dedup.hasDueIds(clock.now())) owner.log.logWriter.confirm(() => {});
    return lacksMemory ? 'limits.memoryHighWaterBytes' : limitKeyOf(usage);
  }
}

function verdictOf({ state: { dedup } }: Owner, id: ChosenId): number {
  const entry = dedup.findHash(id.hash);
  const known = entry < 0 ? 0 : dedup.fingerprint(entry);
  const verdict = known === 0 ? IdVerdict.own : compare(known, id);
  if (verdict === IdVerdict.own) return verdict;
  const isFree = dedup.slot(entry) === NONE && dedup.outcome(entry) === Outcome.rejected;
  return isFree ? IdVerdict.undecided : verdict;
}

function tooManyIds(limit: string): HubError {
  const message = `the ids that publishers have chosen in the last ${CHOSEN_ID_MS / 60_000} minutes take all their room; leave the id empty where a task is never repeated, or raise the limit`;
  return limitReached(limit, message, 1000);
}

/** `f64 sequence | (4 × u32 hash, f64 fingerprint, u8 wants result) …` */
const queries: Codec<Query> = {
  write({ sequence, ids }) {
    const writer = new ByteWriter(8 + 25 * ids.length);
    writer.f64(sequence);
    for (const { hash, fingerprint, wantsResult } of ids) {
      for (const word of hash) writer.u32(word);
      writer.f64(fingerprint);
      writer.u8(Number(wantsResult));
    }
    return writer.take();
  },
  read(bytes) {
    const reader = peerReader('an id check', bytes);
    const sequence = reader.f64();
    const ids: ChosenId[] = [];
    while (!reader.done)
      ids.push({
        hash: Uint32Array.from({ length: 4 }, () => reader.u32()),
        fingerprint: reader.f64(),
        wantsResult: reader.u8() === 1,
      });
    return { sequence, ids };
  },
};

/** `u8 length, limit in ASCII | u8 verdict …` */
const answers: Codec<Answer> = {
  write({ limit, verdicts }) {
    const writer = new ByteWriter(64 + verdicts.length);
    writer.u8(limit.length);
    writer.utf8(limit);
    for (const verdict of verdicts) writer.u8(verdict);
    return writer.take();
  },
  read(bytes) {
    const reader = peerReader('the answer to an id check', bytes);
    const limit = String.fromCharCode(...Array.from({ length: reader.u8() }, () => reader.u8()));
    const verdicts: number[] = [];
    while (!reader.done) verdicts.push(reader.u8());
    return { limit, verdicts };
  },
};
