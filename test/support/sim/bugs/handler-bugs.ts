import { WaitKind } from '../../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import type { Mutation } from '../../../conformance/replay/interrupter.ts';
import { combined } from '../../../conformance/replay/interrupter.ts';
import { CHANGE_BUGS, misread, PLANTED_BUGS } from '../../../conformance/replay/planted-bugs.ts';
import { Rig } from '../../../conformance/replay/rig.ts';
import type { Plan } from '../../../conformance/replay/trial.ts';
import type { PlantedBug } from './planted-bug.ts';
import type { Remove } from './planted.ts';
import { replace } from './planted.ts';

/** Adds the mutation to every task. */
function mutate(mutation: Mutation): Remove {
  return replace<Rig, [Plan]>(Rig, 'run', (_rig, run, [plan]) =>
    run({ ...plan, mutation: combined(plan.mutation, mutation) }),
  );
}

function planted(
  bugs: typeof PLANTED_BUGS,
  simulation: PlantedBug['simulation'],
): Record<string, PlantedBug> {
  return Object.fromEntries(
    Object.entries(bugs).map(([description, bug]) => [
      description,
      { simulation, hint: bug.hint, symptom: new RegExp(`^${bug.breaks}`, 'm'), plant: () => mutate(bug) },
    ]),
  );
}

/** The bugs that all SDKs share, and bugs in the rules for changed handlers. */
export const HANDLER_BUGS: Readonly<Record<string, PlantedBug>> = {
  ...planted(PLANTED_BUGS, 'handlers'),
  ...planted(CHANGE_BUGS, 'handler-changes'),
  'a delay between tries counts as a recorded call': {
    simulation: 'handler-changes',
    hint: 1,
    symptom: /a fix is held/,
    plant: () =>
      mutate(
        misread((event) => {
          if (event.case === 'waitOpened' && event.value.kind === WaitKind.RETRY)
            event.value.kind = WaitKind.SLEEP;
        }),
      ),
  },
};
