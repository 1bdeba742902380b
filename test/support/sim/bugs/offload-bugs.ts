import { Migrator } from '../../../../src/broker/owner/tasks/migrator.ts';
import type { MigratorOptions } from '../../../../src/broker/owner/tasks/migrator.ts';
import { ContentCache } from '../../../../src/broker/owner/offload/content-cache.ts';
import { Offloader } from '../../../../src/broker/owner/offload/offloader.ts';
import { PackPlan } from '../../../../src/broker/owner/offload/pack-plan.ts';
import { PackReader } from '../../../../src/broker/owner/offload/pack-reader.ts';
import type { PackStoreOptions } from '../../../../src/broker/owner/offload/pack-store.ts';
import { PackStore } from '../../../../src/broker/owner/offload/pack-store.ts';
import type { PrefetcherOptions } from '../../../../src/broker/owner/delivery/prefetcher.ts';
import { Prefetcher } from '../../../../src/broker/owner/delivery/prefetcher.ts';
import type { WholeTask } from '../../../../src/broker/owner/offload/task-contents.ts';
import { TaskContents } from '../../../../src/broker/owner/offload/task-contents.ts';
import { entryOf } from '../../../../src/broker/owner/base/task-fields.ts';
import { OffloadedEntries } from '../../../../src/core/shard/offloaded-entries.ts';
import type { PackRange, PackUsage } from '../../../../src/core/shard/packs.ts';
import { PendingRecords } from '../../../../src/core/shard/pending-records.ts';
import type { Done } from '../../../../src/std/done.ts';
import { HubError } from '../../../../src/std/errors.ts';
import { joinRecord, splitRecord } from '../../../../src/wire/records/offloaded.ts';
import type { Extensions } from '../../../../src/wire/records/task-snapshot.ts';
import type { PlantedBug } from './planted-bug.ts';
import type { Remove } from './planted.ts';
import { replace } from './planted.ts';

type Edit = (copy: { readonly extensions: Extensions }) => void;

const MISSING_PACK = /refers to the pack \S+ which is not stored/;
const FALSE_DAMAGE = /the intact task \S+ is a dead letter|reports false damage/;

/** The bugs, by description. */
export const OFFLOAD_BUGS: Readonly<Record<string, PlantedBug>> = {
  'checksums are not verified': {
    plant: () =>
      replace<unknown, [PackRange, Uint8Array]>(PackReader, 'verified', (_, __, [{ length }, bytes]) =>
        bytes.subarray(0, length),
      ),
    simulation: 'offloading',
    hint: 1,
    symptom: /the payload .* has changed|which no worker has returned/,
  },
  'a task is overtaken while it is being read': {
    plant: () =>
      replace<{ options: PrefetcherOptions }, [number]>(
        Prefetcher,
        'load',
        ({ options }, original, [slot]) => {
          const isLoaded = original(slot);
          if (!isLoaded) options.ready.park(slot);
          return isLoaded;
        },
      ),
    simulation: 'offloading',
    hint: 1,
    symptom: /is delivered after one that was accepted later/,
  },
  'events are lost if they arrive while a pack is being written': {
    plant: () =>
      replace(PackPlan, 'offloadEvents', (_, original, args): Edit | undefined => {
        const edit = original(...args) as Edit | undefined;
        if (!edit) return undefined;
        return (copy) => {
          edit(copy);
          copy.extensions.events = new Uint8Array(0);
        };
      }),
    simulation: 'offloading',
    hint: 41,
    symptom: /(is|are) lost|should be chunk|event \d+ is "/,
  },
  'a task migrates without its payload': {
    plant: () =>
      replace<{ options: MigratorOptions }, [number, WholeTask]>(
        Migrator,
        'move',
        ({ options }, original, [slot, task]) =>
          original(slot, { ...task, entry: entryOf(options.state, slot) }),
      ),
    simulation: 'cluster-offloading',
    hint: 6,
    symptom: /a task that nobody has published|the payload "" has changed/,
  },
  'a task record is stored without its offloaded payload': {
    plant: () =>
      replace<unknown, [Uint8Array, Done<Uint8Array>]>(
        TaskContents,
        'loadRecord',
        (_, original, [pending, done]) => {
          const split = splitRecord(pending);
          original(split ? joinRecord({ events: split.offloaded.events }, split.record) : pending, done);
        },
      ),
    simulation: 'offloading',
    hint: 1,
    symptom: /the record of \S+ has no payload/,
  },
  'each copy of a task adds to the usage of its pack, so that a replay differs': {
    plant: () =>
      replace<{ usage: PackUsage }, [number, PackRange, number]>(
        OffloadedEntries,
        'add',
        ({ usage }, original, args) => {
          usage.retain([args[1]]);
          original(...args);
        },
      ),
    simulation: 'offloading',
    hint: 2,
    symptom: /after a replay\n- pack/,
  },
  'tasks refer to a pack whose write has failed': {
    plant: () =>
      replace<unknown, [PackPlan, boolean, () => void]>(
        PackStore,
        'write',
        (_, original, [plan, isUrgent, done]) => original(plan, isUrgent, () => done()),
      ),
    simulation: 'offloading',
    hint: 1,
    symptom: MISSING_PACK,
  },
  'a pack is deleted before its references are committed': {
    plant: () =>
      replace<PackStore>(PackStore, 'write', (store, original, args) => {
        original(...args);
        store.unpin();
      }),
    simulation: 'offloading',
    hint: 15,
    symptom: MISSING_PACK,
  },
  'a pack is deleted although a pending task record needs it': {
    plant: () => replace(PendingRecords, 'set', (_, original, [record, batch]) => original(record, batch)),
    simulation: 'offloading',
    hint: 7,
    symptom: MISSING_PACK,
  },
  'a former owner deletes the packs of its successor': {
    plant: () =>
      replace<{ options: PackStoreOptions }>(PackStore, 'collect', (store, original) => {
        const logWriter = { confirm: (done: () => void) => done() } as PackStoreOptions['logWriter'];
        store.options = { ...store.options, logWriter };
        original();
      }),
    simulation: 'cluster-offloading',
    hint: 18,
    symptom: MISSING_PACK,
  },
  'the packs of a former process are never found': {
    plant: () => replace<unknown, [() => void]>(PackStore, 'listAll', (_self, _original, [done]) => done()),
    simulation: 'offloading',
    hint: 1,
    symptom: /timed out waiting until no pack is left/,
  },
  'sparse packs are not rewritten': {
    plant: () => replace(Offloader, 'repack', () => {}),
    simulation: 'offloading',
    hint: 12,
    symptom: /timed out waiting until no pack is sparse/,
  },
  'the limit of the cache is ignored': {
    plant: () => replace(ContentCache, 'enforce', () => {}),
    simulation: 'offloading',
    hint: 4,
    symptom: /timed out waiting until the contents fit into the cache/,
  },
  'one wrong read counts as damage': {
    plant: () => replace(PackReader, 'readRun', (_, original, [run]) => original(run, true)),
    simulation: 'offloading',
    hint: 2,
    symptom: FALSE_DAMAGE,
  },
  'a failed read counts as damage': {
    plant: () => replaceReadError(({ message }) => new HubError('corrupt', message)),
    simulation: 'offloading',
    hint: 1,
    symptom: FALSE_DAMAGE,
  },
  'a dead letter does not say which pack is damaged': {
    plant: () => replaceReadError(({ code }) => new HubError(code, 'a read has failed')),
    simulation: 'offloading',
    hint: 1,
    symptom: /does not name its damage/,
  },
  'a damaged task blocks its mailbox': {
    plant: () => replaceReadError(({ message }) => new HubError('unavailable', message)),
    simulation: 'offloading',
    hint: 7,
    symptom: /timed out waiting until all is done/,
  },
};

/** Changes the errors of the reads for deliveries. */
function replaceReadError(change: (error: HubError) => HubError): Remove {
  return replace<unknown, [number, number, HubError]>(
    Prefetcher,
    'fail',
    (_, original, [slot, mailbox, error]) => original(slot, mailbox, change(error)),
  );
}
