import type { Capacity } from '../../src/wire/documents/capacity.ts';
import { controllerOf } from '../api/object.ts';
import type { KubeObject } from '../api/object.ts';
import { REVISION, ROUTE_KEY, SPARE_NODES } from './context.ts';
import { parseTime } from './format.ts';

interface ContainerStatus {
  readonly name: string;
  readonly ready?: boolean;
  readonly started?: boolean;
  readonly restartCount?: number;
  readonly state?: {
    readonly running?: { readonly startedAt?: string };
    readonly waiting?: { readonly reason?: string; readonly message?: string };
    readonly terminated?: TerminatedState;
  };
  readonly lastState?: { readonly terminated?: TerminatedState };
}

interface TerminatedState {
  readonly exitCode?: number;
  readonly reason?: string;
  readonly message?: string;
}

/** A pod, with the fields that the operator reads. */
export interface PodObject extends KubeObject {
  readonly spec?: {
    readonly nodeName?: string;
    readonly imagePullSecrets?: readonly { readonly name: string }[];
    readonly containers?: readonly {
      readonly name?: string;
      readonly image?: string;
      readonly volumeMounts?: readonly { readonly name: string; readonly mountPath: string }[];
    }[];
    readonly volumes?: readonly {
      readonly name: string;
      readonly configMap?: { readonly name?: string };
      readonly secret?: { readonly secretName?: string };
    }[];
  };
  readonly status?: {
    readonly phase?: string;
    readonly podIP?: string;
    readonly conditions?: readonly {
      readonly type: string;
      readonly status: string;
      readonly reason?: string;
      readonly message?: string;
      readonly lastTransitionTime?: string;
    }[];
    readonly containerStatuses?: readonly ContainerStatus[];
  };
}

/** Why a pod is failing, as Kubernetes reports it. */
export interface PodProblem {
  /** `ImagePullBackOff`, `CrashLoopBackOff` or `Unschedulable`, for example. */
  readonly reason: string;
  readonly message: string;
}

/** The drain state that a broker reported. */
export interface DrainReport {
  readonly state: 'serving' | 'draining' | 'drained';
  readonly sessions: number;
  readonly activeTasks: number;
  /** Whether the cluster lists the broker. Absent during a drain. */
  readonly registered?: boolean | undefined;
}

/** The latest reports of a broker. */
export interface BrokerReports {
  readonly capacity?: Capacity | undefined;
  /** When `capacity` was received, in Unix milliseconds. */
  readonly receivedAt?: number | undefined;
  readonly drain?: DrainReport | undefined;
  /** Why the broker accepts no tasks although it runs, such as a NATS without a quorum. */
  readonly impairment?: string | undefined;
  /** Why the last call failed, if it did. */
  readonly failure?: string | undefined;
  /** Whether the broker rejects the operator's calls, because it was started with a different admin token. */
  readonly rejectsToken?: boolean;
}

/** A pod of a StatefulSet, reduced to what the plan needs. */
export interface PodView {
  readonly name: string;
  readonly uid: string;
  readonly ordinal: number;
  readonly node: string | undefined;
  readonly ip: string | undefined;
  /** A fingerprint of the spec that it was created from. */
  readonly revision: string;
  readonly image?: string | undefined;
  readonly createdAt: number;
  readonly ready: boolean;
  /** When `ready` last changed, in Unix milliseconds. */
  readonly since: number;
  /** Whether its container is running, and so may own shards or sessions. */
  readonly running: boolean;
  /** Whether its container has passed the startup probe. */
  readonly hasStarted?: boolean | undefined;
  readonly deleting: boolean;
  /** Whether its StatefulSet was deleted without it. */
  readonly orphaned: boolean;
  readonly problem: PodProblem | undefined;
  /** The ConfigMaps that it mounts. */
  readonly configMaps: readonly string[];
  readonly pullSecrets?: readonly string[] | undefined;
  /** Its annotation {@link SPARE_NODES}. */
  readonly spareNodes?: string | undefined;
  /** Its annotation {@link ROUTE_KEY}. */
  readonly routeKey?: string | undefined;
  readonly reports: BrokerReports;
  /** Whether it runs, but the brokers report that it has lost its peers. See `withPartitions`. */
  readonly isCutOff?: boolean;
  /** Since when its node has been unreachable, in Unix milliseconds; undefined if it is reachable. */
  readonly nodeLostSince: number | undefined;
}

/** Waiting reasons that are part of a normal start. */
const NORMAL_WAIT_REASONS = new Set(['ContainerCreating', 'PodInitializing', '']);

/** How long a pod may stay unscheduled, in milliseconds, while volumes are provisioned or nodes are added. */
const SCHEDULING_GRACE_MS = 30_000;

/** Exit codes from this value up mean termination by a signal. */
const SIGNAL_EXIT_CODE = 128;

/** The reason if a container has exceeded its memory limit. */
export const OUT_OF_MEMORY = 'OOMKilled';
/** The reasons for which a node can't get the image of a container. */
export const IMAGE_PROBLEMS: ReadonlySet<string> = new Set([
  'ErrImagePull',
  'ImagePullBackOff',
  'ErrImageNeverPull',
  'InvalidImageName',
  'ImageInspectError',
]);

/** The reason if no node has room for a pod. */
export const UNSCHEDULABLE = 'Unschedulable';

const ERROR_PREFIX = 'error: ';

/** The view of a pod at time `now`; `undefined` if its name has no ordinal, and so belongs to no StatefulSet. */
export function viewPod(
  pod: PodObject,
  now: number,
  container: string,
  reports: BrokerReports = {},
  nodeLostSince?: number,
): PodView | undefined {
  const { metadata, spec, status } = pod;
  const ordinal = /-(\d+)$/.exec(metadata.name)?.[1];
  if (ordinal === undefined) return undefined;
  const condition = status?.conditions?.find(({ type }) => type === 'Ready');
  const own = status?.containerStatuses?.find(({ name }) => name === container);
  const createdAt = parseTime(metadata.creationTimestamp) ?? 0;
  const since = parseTime(condition?.lastTransitionTime) ?? createdAt;
  return {
    name: metadata.name,
    uid: metadata.uid ?? '',
    ordinal: Number(ordinal),
    node: spec?.nodeName,
    ip: status?.podIP,
    revision: metadata.annotations?.[REVISION] ?? '',
    image: spec?.containers?.find(({ name }) => name === container)?.image,
    createdAt,
    ready: condition?.status === 'True' && metadata.deletionTimestamp === undefined,
    since,
    running: own?.state?.running !== undefined,
    hasStarted: own?.started,
    deleting: metadata.deletionTimestamp !== undefined,
    orphaned: controllerOf(pod) === undefined,
    problem: problemOf(pod, own, since, now - createdAt),
    configMaps: configMapsOf(spec),
    spareNodes: metadata.annotations?.[SPARE_NODES],
    routeKey: metadata.annotations?.[ROUTE_KEY],
    pullSecrets: spec?.imagePullSecrets?.map(({ name }) => name),
    reports,
    nodeLostSince,
  };
}

/** The ConfigMaps that a pod mounts. */
export function configMapsOf(spec: Pick<NonNullable<PodObject['spec']>, 'volumes'> = {}): readonly string[] {
  return (spec.volumes ?? []).flatMap(({ configMap }) =>
    configMap?.name === undefined ? [] : [configMap.name],
  );
}

/** Why the container of a Job or a Deployment has exited, or does not start. */
export function containerProblem(pod: PodObject, container: string, now: number): PodProblem | undefined {
  const createdAt = parseTime(pod.metadata.creationTimestamp) ?? 0;
  const own = pod.status?.containerStatuses?.find(({ name }) => name === container);
  return problemOf(pod, own, createdAt, now - createdAt);
}

function problemOf(
  { metadata, status }: PodObject,
  own: ContainerStatus | undefined,
  since: number,
  ageMs: number,
): PodProblem | undefined {
  // A terminating pod is expected to exit.
  if (metadata.deletionTimestamp !== undefined) return undefined;
  const waiting = own?.state?.waiting;
  const ended = own?.state?.terminated ?? own?.lastState?.terminated;
  if (waiting?.reason === 'CrashLoopBackOff' && ended !== undefined) return crashOf(ended);
  if (waiting !== undefined && !NORMAL_WAIT_REASONS.has(waiting.reason ?? '')) {
    return { reason: waiting.reason ?? '', message: waiting.message ?? '' };
  }
  if (own?.state?.terminated !== undefined) return crashOf(own.state.terminated);
  const scheduled = status?.conditions?.find(({ type }) => type === 'PodScheduled');
  if (scheduled?.status === 'False' && ageMs > SCHEDULING_GRACE_MS) {
    return { reason: scheduled.reason ?? UNSCHEDULABLE, message: scheduled.message ?? '' };
  }
  return previousCrashOf(own, since);
}

/**
 * Why the previous run of a container exited, if the current run has not become ready yet. A program that times out on
 * a dependency reports this only when it exits, and then restarts and waits again. Termination by a signal is ignored,
 * unless the container ran out of memory.
 */
function previousCrashOf(own: ContainerStatus | undefined, since: number): PodProblem | undefined {
  const startedAt = parseTime(own?.state?.running?.startedAt);
  const ended = own?.lastState?.terminated;
  if (own?.ready !== false || startedAt === undefined || since > startedAt) return undefined;
  if (ended === undefined || ended.exitCode === 0) return undefined;
  return (ended.exitCode ?? 0) < SIGNAL_EXIT_CODE || ended.reason === OUT_OF_MEMORY
    ? crashOf(ended)
    : undefined;
}

/**
 * Describes a crash. The text is the same whether the container has just exited, is in back-off, or is running again,
 * because that state changes often.
 */
function crashOf({ exitCode = 0, reason = 'Error', message = '' }: TerminatedState): PodProblem {
  const lines = message.trim().split('\n');
  // AgentHub prints such a line when it fails. Logs precede it, and a command-line hint follows it.
  const error = lines.findLast((line) => line.startsWith(ERROR_PREFIX))?.slice(ERROR_PREFIX.length);
  const output = withSpecFieldNames(error ?? lines.slice(-3).join(' ')).slice(-500);
  return {
    reason: reason === 'Error' ? 'CrashLoopBackOff' : reason,
    message: `exit code ${exitCode} (${reason})${output === '' ? '' : `: ${output}`}`,
  };
}

/** Translates broker configuration keys in a message to the BrokerCluster fields that set them. */
function withSpecFieldNames(output: string): string {
  return output
    .replace(/\bnats\.(replicas|storage|sync|maxBytesPerShard)\b/g, 'spec.durability.$1')
    .replaceAll('nats.acceptLoss', 'spec.config.nats.acceptLoss');
}
