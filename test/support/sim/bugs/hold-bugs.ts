import { Holds } from '../../../../src/broker/owner/tasks/holds.ts';
import type { PlantedBug } from './planted-bug.ts';
import { replace } from './planted.ts';

/** The bugs, by description. */
export const HOLD_BUGS: Readonly<Record<string, PlantedBug>> = {
  'held tasks take no turns': {
    plant: () => replace(Holds, 'scheduleTurn', (_self, original, [mailbox]) => original(mailbox, 1)),
    simulation: 'holds',
    hint: 25,
    symptom: /waits behind held ones/,
  },
  'a held task keeps its affinity': {
    plant: () => replace(Holds, 'triedBy', () => undefined),
    simulation: 'holds',
    hint: 1,
    symptom: /have not reached the old worker|trial runs/,
  },
  'a new worker does not end the delays of held tasks': {
    plant: () => replace(Holds, 'attached', () => {}),
    simulation: 'holds',
    hint: 2,
    symptom: /have not reached the old worker/,
  },
  'the delay of a held task does not grow': {
    plant: () => replace(Holds, 'hold', (_self, original, args) => (original(...args), 0)),
    simulation: 'holds',
    hint: 2,
    symptom: /trial runs/,
  },
};
