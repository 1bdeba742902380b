import { TaskImporter } from '../../../../src/broker/ingress/task-importer.ts';
import { KeyMigration } from '../../../../src/broker/shards/key-migration.ts';
import { MaintenanceScheduler } from '../../../../src/broker/shards/maintenance-scheduler.ts';
import { KeyScheduler } from '../../../../src/broker/owner/queues/key-scheduler.ts';
import { Migrator } from '../../../../src/broker/owner/tasks/migrator.ts';
import type { WholeTask } from '../../../../src/broker/owner/offload/task-contents.ts';
import { Overdraft } from '../../../../src/broker/owner/trees/overdraft.ts';
import { Schedules } from '../../../../src/broker/owner/tasks/schedules.ts';
import { ShardState } from '../../../../src/core/shard/state.ts';
import type { ImportedTask } from '../../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { decodeExtensions, encodeExtensions } from '../../../../src/wire/records/task-snapshot.ts';
import type { PlantedBug } from './planted-bug.ts';
import { replace } from './planted.ts';

const NEVER_ENDS = /timed out waiting until all is done/;

/** The bugs, by description. */
export const MIXED_BUGS: Readonly<Record<string, PlantedBug>> = {
  'deliveries do not resume after a full log was compacted': {
    plant: () =>
      replace<{ blocked: Set<number> }, [number]>(
        MaintenanceScheduler,
        'deliveryBlocked',
        ({ blocked }, original, [shard]) => blocked.has(shard) || original(shard),
      ),
    simulation: 'mixed',
    hint: 5,
    symptom: NEVER_ENDS,
  },
  'sub-tasks wait for room that only they can make': {
    plant: () => replace(Overdraft, 'allows', () => false),
    simulation: 'mixed',
    hint: 118,
    symptom: NEVER_ENDS,
  },
  'a replayed dead letter waits for a later task that has not started': {
    plant: () =>
      replace<{ needsKey(slot: number): boolean; add(slot: number): void }, [number]>(
        KeyScheduler,
        'entered',
        (self, _, [slot]) => {
          if (self.needsKey(slot)) self.add(slot);
        },
      ),
    simulation: 'keys',
    hint: 74,
    symptom: /is delivered before the end of the earlier/,
  },
  'a new task does not wait for the migrating tasks of its key': {
    plant: () => replace(KeyMigration, 'isMoving', () => false),
    simulation: 'cluster-mixed',
    hint: 99,
    symptom: /is delivered before the end of .*, which/,
  },
  'a restore forgets the attempts': {
    plant: () =>
      replace<TaskImporter, [ImportedTask]>(TaskImporter, 'convert', (_, original, [task]) =>
        original({ ...task, attempts: 0 }),
      ),
    simulation: 'mixed',
    hint: 12,
    symptom: /arrives changed: attempts/,
  },
  'a migration loses the ledger of a root': {
    plant: () =>
      replace<Migrator, [number, WholeTask]>(Migrator, 'move', (_, original, [slot, { entry, extensions }]) =>
        original(slot, {
          entry,
          extensions: extensions && encodeExtensions({ ...decodeExtensions(extensions), ledger: undefined }),
        }),
      ),
    simulation: 'cluster-mixed',
    hint: 33,
    symptom: /arrives changed: stream/,
  },
  'a replayed root keeps its former tree': {
    plant: () =>
      replace<ShardState, [number, number]>(ShardState, 'redrive', ({ streams }, original, [slot, now]) => {
        const ledger = streams.get(slot)?.ledger;
        original(slot, now);
        if (ledger) streams.update(slot, (stream) => (stream.ledger = ledger));
      }),
    simulation: 'mixed',
    hint: 14,
    symptom: /is added to \w+ by mistake/,
  },
  'a schedule does not wait for its previous run': {
    plant: () => replace(Schedules, 'unfinishedRun', () => undefined),
    simulation: 'mixed',
    hint: 4,
    symptom: /has begun, and .* has not ended/,
  },
};
