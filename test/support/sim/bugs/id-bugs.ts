import { ChosenIds } from '../../../../src/core/shard/chosen-ids.ts';
import { Dedup } from '../../../../src/core/shard/dedup.ts';
import type { PlantedBug } from './planted-bug.ts';
import { replace } from './planted.ts';

/** Bugs in the handling of ids that callers have chosen. */
export const ID_BUGS: Readonly<Record<string, PlantedBug>> = {
  'a task with another payload counts as a repeat': {
    plant: () => replace(Dedup, 'fingerprint', () => 0),
    simulation: 'ids',
    hint: 1,
    symptom: /gets the result of another request/,
  },
  'generated ids push a chosen one out': {
    plant: () => replace(ChosenIds, 'end', () => undefined),
    simulation: 'ids',
    hint: 1,
    symptom: /was forgotten after/,
  },
  'a chosen id is released after half of its time': {
    plant: () => replace(ChosenIds, 'age', (_, original, [entry]) => 2 * (original(entry) as number)),
    simulation: 'ids',
    hint: 1,
    symptom: /was forgotten after|after a replay|the reference state/,
  },
  'the chosen ids are not read from a checkpoint': {
    plant: () => replace(Dedup, 'importChosen', () => undefined),
    simulation: 'ids',
    hint: 1,
  },
};
