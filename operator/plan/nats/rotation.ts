import type { NatsKeys, RotationStep } from './keys.ts';
import type { PodView } from '../pod-view.ts';
import type { Rollout } from '../pools/rollout.ts';
import { formatList } from '../format.ts';

/** The state of a rotation. */
export interface Rotation {
  readonly step: RotationStep | undefined;
  /** What the rotation is waiting for; undefined if none is in progress. */
  readonly waits: string | undefined;
}

/** The input of {@link planNatsRotation}. */
export interface RotationInput {
  readonly keys: NatsKeys | undefined;
  /** The value of the rotation annotation. A change requests a rotation. */
  readonly requested: string | undefined;
  /** The rollout of a server configuration with these keys. */
  readonly servers: {
    readonly rollout: Rollout;
    readonly pods: readonly PodView[];
    readonly servers: number;
  };
  /** All broker pods, including those that are being removed. */
  readonly brokers: readonly PodView[];
}

/** Plans the rotation of the brokers' credential. At any time, the servers accept the key of every broker. */
export function planNatsRotation({ keys, requested, servers, brokers }: RotationInput): Rotation {
  if (keys === undefined) return { step: undefined, waits: undefined };
  if (keys.former !== undefined) {
    // A pod without a node has not mounted the Secret yet.
    const pending = brokers.filter(
      ({ node, reports }) =>
        node !== undefined && (reports.failure !== undefined || reports.capacity?.natsUser !== keys.current),
    );
    if (pending.length === 0)
      return { step: 'finish', waits: 'removing the old credential from the servers' };
    const names = formatList(pending.map(({ name }) => name));
    return {
      step: undefined,
      waits: `waiting for ${names} to load the new credential from the mounted Secret`,
    };
  }
  if (keys.next !== undefined) {
    const serversUpdated =
      servers.rollout.state === 'done' &&
      servers.pods.filter(({ ready }) => ready).length === servers.servers;
    return {
      step: serversUpdated ? 'promote' : undefined,
      waits: 'adding the new credential to the servers, one at a time',
    };
  }
  const wanted = requested !== undefined && requested !== keys.rotation;
  return { step: wanted ? 'begin' : undefined, waits: wanted ? 'generating a new credential' : undefined };
}
