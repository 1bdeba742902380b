import { ShardScrub } from '../../../../src/broker/erasure/shard-scrub.ts';
import { PackStore } from '../../../../src/broker/owner/offload/pack-store.ts';
import { CleanupWriter } from '../../../../src/broker/owner/streams/cleanup-writer.ts';
import type { TaskEraserOptions } from '../../../../src/broker/owner/tasks/task-eraser.ts';
import { TaskEraser } from '../../../../src/broker/owner/tasks/task-eraser.ts';
import type { Cleanup } from '../../../../src/core/shard/cleanups.ts';
import { Outcome } from '../../../../src/core/shard/state.ts';
import type { PlantedBug } from './planted-bug.ts';
import { replace } from './planted.ts';

interface Eraser {
  readonly options: TaskEraserOptions;
}

/** Bugs in the part of the shards in an erasure. */
export const ERASURE_BUGS: Readonly<Record<string, PlantedBug>> = {
  'another task is erased too': {
    plant: () =>
      replace<Eraser, [number, number]>(
        TaskEraser,
        'erase',
        ({ options: { state } }, original, [slot, now]) => {
          const [other] = state.tasks.slots().filter((one) => one > slot);
          original(slot, now);
          if (other !== undefined) original(other, now);
        },
      ),
    simulation: 'erasure',
    hint: 4,
    symptom: /although it was not selected/,
  },
  'the id of an erased task is free again': {
    plant: () =>
      replace<Eraser, [number]>(TaskEraser, 'finish', ({ options: { state, logWriter } }, _, [slot]) =>
        logWriter.record.finish(state.tasks.order[slot]!, state.tasks.tag[slot]!, slot, Outcome.rejected),
      ),
    simulation: 'erasure',
    hint: 6,
    symptom: /has come back/,
  },
  'an erased cleanup leaves a copy with its parent': {
    plant: () =>
      replace<CleanupWriter, [number, Cleanup]>(CleanupWriter, 'erase', (_, original, [slot, cleanup]) => {
        const id = Buffer.from(cleanup.task).toString().replace(/\W/g, '');
        original(slot, { ...cleanup, id });
        original(slot, cleanup);
      }),
    simulation: 'erasure',
    hint: 4,
    symptom: /has come back|erased bytes stay/,
  },
  'a pack that other tasks use is not rewritten': {
    plant: () => replace(PackStore, 'withDeadBytes', () => new Set()),
    simulation: 'erasure',
    hint: 4,
    symptom: /erased bytes stay in the pack/,
  },
  'a record that other tasks use is not truncated': {
    plant: () =>
      replace<ShardScrub>(ShardScrub, 'waitingFor', (scrub, original) => {
        scrub.before = Math.min(scrub.before, Math.max(1, scrub.owner.state.floor));
        return original();
      }),
    simulation: 'erasure',
    hint: 4,
    symptom: /erased bytes stay in record/,
  },
};
