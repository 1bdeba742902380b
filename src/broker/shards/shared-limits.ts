import type { ShardMap } from '../../core/placement/shard-map.ts';
import type { Grant, UsageReport } from '../../core/shared-limit.ts';
import { GRANT_MS, SharedLimit } from '../../core/shared-limit.ts';
import type { Clock } from '../../std/clock.ts';
import type { Done } from '../../std/done.ts';
import { fnv1aText } from '../../std/hash/fnv1a.ts';
import type { BoundedReader } from '../../wire/codec/bounded-reader.ts';
import { peerReader } from '../../wire/codec/bounded-reader.ts';
import { ByteWriter } from '../../wire/codec/bytes.ts';
import type { Owner } from '../owner/owner.ts';
import type { Codec } from '../rpc/method.ts';
import { text } from '../rpc/method.ts';
import type { Router } from '../rpc/router.ts';
import type { ShardRpc } from '../rpc/shard-rpc.ts';

/** The shared limits that one owner divides. */
interface Divided {
  readonly limits: Map<string, SharedLimit>;
  /** When the grants of the former owner have expired, and its members have reported. On the monotonic clock. */
  readonly grantsFrom: number;
  /** At this many limits, the idle ones are removed. Each fairness key has its own. */
  pruneAt: number;
}

interface NamedReport extends UsageReport {
  readonly name: string;
}

/** Has the owner of one shard of the default pool divide each shared limit. The name of the limit selects the shard. */
export class SharedLimits {
  private readonly clock: Clock;
  private readonly shardMap: ShardMap;
  private readonly rpc: ShardRpc<NamedReport, Grant>;
  private readonly usageRpc: ShardRpc<string, number>;
  private readonly divided = new WeakMap<Owner, Divided>();

  constructor(router: Router, shardMap: ShardMap) {
    this.clock = router.options.clock;
    this.shardMap = shardMap;
    this.rpc = router.defineShardRpc(
      { name: 'ReportUsage', request: reports, response: grants },
      true,
      (report, [owner], done) => done(undefined, this.divide(owner, report)),
    );
    this.usageRpc = router.defineShardRpc(
      { name: 'GetSharedUsage', request: text, response: amounts },
      true,
      (name, [owner], done) => {
        const limit = this.divided.get(owner)?.limits.get(name);
        done(undefined, limit?.used(this.clock.elapsed()) ?? 0);
      },
    );
  }

  /** Sends a report to the local or remote owner that divides the limit. */
  report(name: string, report: UsageReport, done: Done<Grant>): void {
    this.rpc.call(this.shardOf(name), { name, ...report }, done);
  }

  /** Returns what all mailboxes use or have reserved of the limit, according to their last reports. */
  usage(name: string, done: Done<number>): void {
    this.usageRpc.call(this.shardOf(name), name, done);
  }

  /** Call when an owner begins to serve. */
  shardServed(owner: Owner): Divided {
    let divided = this.divided.get(owner);
    const grantsFrom = owner.currentEpoch.counter > 1 ? this.clock.elapsed() + GRANT_MS : 0;
    if (!divided) this.divided.set(owner, (divided = { limits: new Map(), grantsFrom, pruneAt: 0 }));
    return divided;
  }

  private shardOf(name: string): number {
    const { first, shards } = this.shardMap.layout.pools[0]!;
    return first + (fnv1aText(name) % shards);
  }

  private divide(owner: Owner, report: NamedReport): Grant {
    const divided = this.shardServed(owner);
    const { limits, grantsFrom } = divided;
    const now = this.clock.elapsed();
    let limit = limits.get(report.name);
    if (!limit && limits.size >= divided.pruneAt) {
      for (const [name, known] of limits) if (known.isIdle(now)) limits.delete(name);
      divided.pruneAt = 2 * limits.size;
    }
    if (!limit) limits.set(report.name, (limit = new SharedLimit()));
    return limit.report(report, now, now >= grantsFrom);
  }
}

/**
 * `name | member`, each preceded by its length in 32 bits, then `f64 epoch, number, max, period, held, needs, wants`. With
 * a claimant, `u8 rank | u8 priority | f64 yielded` follows.
 */
const reports: Codec<NamedReport> = {
  write({ name, member, epoch, number, max, perMs, held, needs, wants, claimant, yielded = 0 }) {
    const writer = new ByteWriter(256);
    writer.longText(name);
    writer.longText(member);
    for (const value of [epoch, number, max, perMs, held, needs, wants]) writer.f64(value);
    if (claimant) {
      writer.u8(claimant.rank);
      writer.u8(claimant.priority);
      writer.f64(yielded);
    }
    return writer.written();
  },
  read(bytes) {
    const reader = readerOf(bytes);
    const names = { name: reader.longText(), member: reader.longText() };
    const limit = { epoch: reader.f64(), number: reader.f64(), max: reader.f64(), perMs: reader.f64() };
    const report = { ...names, ...limit, held: reader.f64(), needs: reader.f64(), wants: reader.f64() };
    if (reader.done) return report;
    return { ...report, claimant: { rank: reader.u8(), priority: reader.u8() }, yielded: reader.f64() };
  },
};

/** `f64 credit | f64 retry delay`, and `u8 1` for a recall. */
const grants: Codec<Grant> = {
  write({ credit, retryMs, isRecalled }) {
    const writer = new ByteWriter(16);
    writer.f64(credit);
    writer.f64(retryMs);
    if (isRecalled) writer.u8(1);
    return writer.written();
  },
  read(bytes) {
    const reader = readerOf(bytes);
    return { credit: reader.f64(), retryMs: reader.f64(), isRecalled: !reader.done };
  },
};

/** `f64` */
const amounts: Codec<number> = {
  write(amount) {
    const writer = new ByteWriter(8);
    writer.f64(amount);
    return writer.written();
  },
  read: (bytes) => readerOf(bytes).f64(),
};

function readerOf(bytes: Buffer): BoundedReader {
  return peerReader('a message about a shared limit', bytes);
}
