import { z } from 'zod';
import { HashedNames } from '../../core/erasure/hashed-name.ts';
import type { Clock } from '../../std/clock.ts';
import { allOf, onValue, promised } from '../../std/done.ts';
import type { IdKey } from '../../std/hash/id-hash.ts';
import type { Sliced } from '../../std/slices.ts';
import { runSliced } from '../../std/slices.ts';
import { ERASED_ID_LEVEL } from '../../wire/feature-level.ts';
import type { Owner } from '../owner/owner.ts';
import { json, nothing } from '../rpc/method.ts';
import type { ShardRpc } from '../rpc/shard-rpc.ts';
import type { SweepBroker } from './shard-sweeps.ts';
import { afterApplied } from './shard-sweeps.ts';

/** The names in one call, which must fit into a message between brokers. */
const CALL_NAMES = 10_000;

const MARK_ERASED = { name: 'MarkErased', request: json('names', z.array(z.string())), response: nothing };

/** Marks erased tasks in the deduplication tables of the shards, so that a lookup can report them as erased. */
export class ErasedIds {
  readonly #broker: SweepBroker;
  readonly #rpc: ShardRpc<string[], undefined>;

  constructor(broker: SweepBroker, clock: Clock) {
    this.#broker = broker;
    this.#rpc = broker.router.defineShardRpc(MARK_ERASED, true, (names, owners, done) =>
      runSliced(
        clock,
        markIn(owners, new HashedNames(names)),
        onValue(done, () => allOf(owners, afterApplied, () => done(undefined, undefined))),
      ),
    );
  }

  /** The key for `Sweep.idKey`; `undefined` while the cluster's feature level is too low for marks. */
  get key(): IdKey | undefined {
    const { router, owners } = this.#broker;
    return router.options.cluster.level >= ERASED_ID_LEVEL ? owners[0]?.log.idKey : undefined;
  }

  /** Takes `hashedName`s. Rejects with HubError `unavailable` if a shard has no owner. */
  async mark(names: readonly string[]): Promise<void> {
    for (let at = 0; at < names.length; at += CALL_NAMES)
      await promised((done) => this.#rpc.callAll(names.slice(at, at + CALL_NAMES), done));
  }
}

function* markIn(owners: readonly Owner[], names: HashedNames): Sliced<undefined> {
  for (const owner of owners) {
    const { dedup } = owner.state;
    const { logWriter } = owner.log;
    // The router repeats the call if an owner has stopped.
    if (!owner.serving) continue;
    for (const entry of names.entriesIn(dedup)) {
      logWriter.record.erased(dedup.hash(entry));
      logWriter.touch();
    }
    yield;
  }
}
