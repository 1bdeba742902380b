import { SessionClosing } from '../../../../src/api/sessions/session-closing.ts';
import { Subscription } from '../../../../src/api/sessions/subscription.ts';
import { RelayServer } from '../../../../src/broker/remote/relay-server.ts';
import { RemoteOwner } from '../../../../src/broker/remote/remote-owner.ts';
import type { PlantedBug } from './planted-bug.ts';
import { replace } from './planted.ts';

const LOST = { simulation: 'planned-stops', symptom: /acknowledged tasks never arrived/ } as const;

/** The bugs, by description. */
export const STOP_BUGS: Readonly<Record<string, PlantedBug>> = {
  'a stopping broker ends its streams at once': {
    plant: () => replace(Subscription, 'closeAfterCopies', () => true),
    hint: 1,
    ...LOST,
  },
  'a stopping broker does not wait for the confirmation of the owners': {
    plant: () =>
      replace<RemoteOwner, [unknown, unknown, () => void]>(RemoteOwner, 'confirm', (_, __, [, , done]) =>
        done(),
      ),
    hint: 1,
    ...LOST,
  },
  'an owner leaves the cluster before its last copies have arrived': {
    plant: () => replace(RelayServer, 'awaitingCopies', () => 0),
    hint: 113,
    ...LOST,
  },
  'a listener is asked to leave while copies are on their way': {
    plant: () => replace(SessionClosing, 'listens', () => false),
    hint: 1,
    ...LOST,
  },
};
