import { create } from '@bufbuild/protobuf';
import type { Cluster } from '../../cluster/cluster.ts';
import { promised, whenSettled } from '../../std/done.ts';
import { HubError, truncateMessage } from '../../std/errors.ts';
import type { DrainStatus } from '../../wire/documents/health.ts';
import type { DrainRequest, DrainResponse } from '../../wire/gen/agenthub/v1/admin_pb.ts';
import { Admin, DrainResponseSchema } from '../../wire/gen/agenthub/v1/admin_pb.ts';
import type { Phase } from '../base/phase.ts';
import type { Owner } from '../owner/owner.ts';
import { rpcMethodOf } from '../rpc/method.ts';
import type { BrokerRpc } from '../rpc/broker-rpc.ts';
import type { Router } from '../rpc/router.ts';
import type { SessionRegistry } from '../sessions/registry.ts';

/** The timeout for each other broker of the pod, in milliseconds. */
const TIMEOUT_MS = 2000;
/** The timeout for a broker that is asked to drain its pod, and so waits for the others, in milliseconds. */
const POD_TIMEOUT_MS = 2 * TIMEOUT_MS;

/** Drains one broker. `start` and `cancel` are idempotent. */
export interface BrokerDrain {
  readonly status: () => DrainStatus;
  readonly start: () => void;
  readonly cancel: () => void;
}

interface DrainingBroker {
  readonly cluster: Cluster;
  readonly phase: Phase;
  readonly sessions: SessionRegistry;
  readonly shardsToHandOver: number;
  evacuate(reason: string, deadlineMs: number): void;
  undrain(): void;
  leases(): number;
}

/**
 * @param drainMs how long sessions may take to leave, in milliseconds
 * @param hasCallers whether callers without a session still need this broker
 */
export function drainOf(
  broker: DrainingBroker,
  drainMs: number,
  hasCallers = (): boolean => false,
): BrokerDrain {
  return {
    status() {
      const left = {
        shards: broker.shardsToHandOver,
        sessions: broker.sessions.movable,
        activeTasks: broker.leases(),
      };
      if (broker.phase !== 'draining')
        return { state: 'serving', ...left, registered: broker.cluster.isRegistered };
      const isDone = left.shards + left.sessions + left.activeTasks === 0 && !hasCallers();
      return { state: isDone ? 'drained' : 'draining', ...left };
    },
    start() {
      // Repeating the request must not restart the deadline of the sessions that are finishing their tasks.
      if (broker.phase !== 'draining') broker.evacuate('this broker is draining', drainMs);
    },
    cancel: () => broker.undrain(),
  };
}

/** How a broker relates to the other broker processes of its pod. Empty for a pod with one process. */
export interface PodOptions {
  /** Called when a client has started or cancelled a drain of this broker. */
  readonly onDrainChange?: ((draining: boolean) => void) | undefined;
  /** Whether a broker is in the same pod, and so drains together with this one. */
  readonly isInPod?: ((broker: string) => boolean) | undefined;
}

interface PodBroker {
  readonly id: string;
  readonly cluster: Cluster;
  readonly router: Router;
  readonly owners: readonly Owner[];
}

/** The dependencies of a {@link PodDrain}. */
export interface PodDrainOptions extends PodOptions {
  readonly broker: PodBroker;
  readonly drain: BrokerDrain;
}

/** Drains a broker together with all others in its pod. */
export class PodDrain {
  private readonly options: PodDrainOptions;
  /** Reports the drain of one broker, whatever the request says. */
  private readonly rpc: BrokerRpc<DrainRequest, DrainResponse>;
  /** Runs {@link drain} on another broker. */
  private readonly podRpc: BrokerRpc<DrainRequest, DrainResponse>;

  constructor(options: PodDrainOptions) {
    this.options = options;
    this.rpc = options.broker.router.defineBrokerRpc(rpcMethodOf(Admin.method.drain), (_request, done) =>
      done(undefined, this.local()),
    );
    this.podRpc = options.broker.router.defineBrokerRpc(
      { ...rpcMethodOf(Admin.method.drain), name: 'DrainPod' },
      (request, done) => whenSettled(this.drain(request), done),
    );
  }

  /**
   * Like {@link drain}, for any broker of the cluster. Rejects with `not_found` if no live broker has that id, and with
   * `unavailable` if it does not respond.
   */
  async drainBroker(id: string, request: DrainRequest): Promise<DrainResponse> {
    const { broker } = this.options;
    if (id === broker.id) return await this.drain(request);
    if (!broker.cluster.members().some((member) => member.id === id)) {
      const message = `there is no broker ${truncateMessage(id)}; a broker gets a new id with each start`;
      throw new HubError('not_found', message, { field: 'broker' });
    }
    return await promised<DrainResponse>((done) => this.podRpc.call(id, request, POD_TIMEOUT_MS, done));
  }

  /** Starts, cancels or reports a drain of this broker, and of all others in its pod. */
  async drain(request: DrainRequest): Promise<DrainResponse> {
    const { drain, onDrainChange, isInPod = () => false, broker } = this.options;
    if (request.cancel) drain.cancel();
    else if (!request.status) drain.start();
    if (request.cancel || !request.status) onDrainChange?.(!request.cancel);
    const local = this.local();
    const siblings = broker.cluster.members().filter(({ id }) => id !== broker.id && isInPod(id));
    const others = await Promise.all(
      siblings.map(({ id }) =>
        promised<DrainResponse>((done) => this.rpc.call(id, request, TIMEOUT_MS, done)).catch(
          // The broker may have exited without having been removed from the membership yet.
          () => create(DrainResponseSchema),
        ),
      ),
    );
    const all = [local, ...others];
    const sum = (left: 'shardsLeft' | 'sessionsLeft' | 'leasesLeft'): number =>
      all.reduce((total, one) => total + one[left], 0);
    return create(DrainResponseSchema, {
      draining: local.draining,
      finished: all.every(({ finished }) => finished),
      shardsLeft: sum('shardsLeft'),
      sessionsLeft: sum('sessionsLeft'),
      leasesLeft: sum('leasesLeft'),
      tasksLeft: all.reduce((total, { tasksLeft }) => total + tasksLeft, 0n),
    });
  }

  /** The drain status of this broker. `shardsLeft` is 0 if no other broker could take over the shards. */
  private local(): DrainResponse {
    const { state, shards, sessions, activeTasks } = this.options.drain.status();
    return create(DrainResponseSchema, {
      shardsLeft: shards,
      draining: state !== 'serving',
      finished: state === 'drained',
      sessionsLeft: sessions,
      leasesLeft: activeTasks,
      tasksLeft: BigInt(this.options.broker.owners.reduce((sum, { state }) => sum + state.tasks.count, 0)),
    });
  }
}
