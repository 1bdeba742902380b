import type { Capacity } from '../../src/wire/documents/capacity.ts';
import { controllerOf } from '../api/object.ts';
import type { KubeObject } from '../api/object.ts';
import { REVISION } from './context.ts';
import { parseTime } from './format.ts';

interface ContainerStatus {
  readonly name: string;
  readonly ready?: boolean;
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
    readonly containers?: readonly {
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

/** What keeps a pod from working, in the words of Kubernetes. */
export interface PodProblem {
  /** `ImagePullBackOff`, `CrashLoopBackOff` or `Unschedulable`, for example. */
  readonly reason: string;
  readonly message: string;
}

/** A broker's answer about its drain. */
export interface DrainAnswer {
  readonly state: 'serving' | 'draining' | 'drained';
  readonly sessions: number;
  readonly activeTasks: number;
}

/** The latest answers of a broker. */
export interface BrokerAnswers {
  readonly capacity?: Capacity | undefined;
  /** When `capacity` was received, in Unix milliseconds. */
  readonly receivedAt?: number | undefined;
  readonly drain?: DrainAnswer | undefined;
  /** Why the last call failed, if it did. */
  readonly failure?: string | undefined;
  /** Whether the broker refuses our calls, because it was started with another admin token. */
  readonly deaf?: boolean;
}

/** A pod of a StatefulSet, for the plan. */
export interface PodView {
  readonly name: string;
  readonly uid: string;
  readonly ordinal: number;
  readonly node: string | undefined;
  readonly ip: string | undefined;
  /** A fingerprint of the spec that it was made from. */
  readonly revision: string;
  readonly createdAt: number;
  readonly ready: boolean;
  /** When `ready` last changed, in Unix milliseconds. */
  readonly since: number;
  /** Whether its container is running, so that it may hold something. */
  readonly running: boolean;
  readonly deleting: boolean;
  /** Whether its StatefulSet was deleted without it. */
  readonly orphaned: boolean;
  readonly trouble: PodProblem | undefined;
  /** The ConfigMaps that it mounts. */
  readonly configMaps: readonly string[];
  readonly answers: BrokerAnswers;
  /** When its node fell silent, in Unix milliseconds; undefined if it has not. */
  readonly nodeLostSince: number | undefined;
}

/** Reasons for waiting that are no trouble. */
const PATIENCE = new Set(['ContainerCreating', 'PodInitializing', '']);

/** How long a pod may be without a node, in milliseconds, because volumes are created and nodes are added. */
const PLACING_MS = 30_000;

/** Higher exit codes stand for signals. */
const KILLED = 128;

/** The reason if a container has exceeded its memory limit. */
export const OUT_OF_MEMORY = 'OOMKilled';

/** The reason if no node has room for a pod. */
export const UNSCHEDULABLE = 'Unschedulable';

const ERROR = 'error: ';

/** The view of a pod at a time; `undefined` if its name has no ordinal, so that it belongs to no StatefulSet. */
export function viewPod(
  pod: PodObject,
  now: number,
  container: string,
  answers: BrokerAnswers = {},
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
    createdAt,
    ready: condition?.status === 'True' && metadata.deletionTimestamp === undefined,
    since,
    running: own?.state?.running !== undefined,
    deleting: metadata.deletionTimestamp !== undefined,
    orphaned: controllerOf(pod) === undefined,
    trouble: troubleOf(pod, own, since, now - createdAt),
    configMaps: configMapsOf(spec),
    answers,
    nodeLostSince,
  };
}

/** The ConfigMaps that a pod mounts. */
export function configMapsOf(spec: Pick<NonNullable<PodObject['spec']>, 'volumes'> = {}): readonly string[] {
  return (spec.volumes ?? []).flatMap(({ configMap }) =>
    configMap?.name === undefined ? [] : [configMap.name],
  );
}

function troubleOf(
  { metadata, status }: PodObject,
  own: ContainerStatus | undefined,
  since: number,
  ageMs: number,
): PodProblem | undefined {
  // A pod that is being deleted may end.
  if (metadata.deletionTimestamp !== undefined) return undefined;
  const waiting = own?.state?.waiting;
  const ended = own?.state?.terminated ?? own?.lastState?.terminated;
  if (waiting?.reason === 'CrashLoopBackOff' && ended !== undefined) return crashOf(ended);
  if (waiting !== undefined && !PATIENCE.has(waiting.reason ?? '')) {
    return { reason: waiting.reason ?? '', message: waiting.message ?? '' };
  }
  if (own?.state?.terminated !== undefined) return crashOf(own.state.terminated);
  const scheduled = status?.conditions?.find(({ type }) => type === 'PodScheduled');
  if (scheduled?.status === 'False' && ageMs > PLACING_MS) {
    return { reason: scheduled.reason ?? UNSCHEDULABLE, message: scheduled.message ?? '' };
  }
  return relapseOf(own, since);
}

/**
 * Why the previous run of a container ended, if the current one has not become ready yet. A program that waits for
 * something in vain reports it when it ends, and is then started to wait again. One that was killed has nothing to
 * report, unless it ran out of memory.
 */
function relapseOf(own: ContainerStatus | undefined, since: number): PodProblem | undefined {
  const startedAt = parseTime(own?.state?.running?.startedAt);
  const ended = own?.lastState?.terminated;
  if (own?.ready !== false || startedAt === undefined || since > startedAt) return undefined;
  if (ended === undefined || ended.exitCode === 0) return undefined;
  return (ended.exitCode ?? 0) < KILLED || ended.reason === OUT_OF_MEMORY ? crashOf(ended) : undefined;
}

/**
 * Gives the same text whether the container has just ended, waits for its restart, or runs again, as that changes
 * often.
 */
function crashOf({ exitCode = 0, reason = 'Error', message = '' }: TerminatedState): PodProblem {
  const lines = message.trim().split('\n');
  // Our programs end with such a line. Logs come before it, and a hint for the command line after it.
  const error = lines.findLast((line) => line.startsWith(ERROR))?.slice(ERROR.length);
  const said = inSpec(error ?? lines.slice(-3).join(' ')).slice(-500);
  return {
    reason: reason === 'Error' ? 'CrashLoopBackOff' : reason,
    message: `exit code ${exitCode} (${reason})${said === '' ? '' : `: ${said}`}`,
  };
}

/** Brokers name the keys of their configuration. For these, the user has fields of other names. */
function inSpec(said: string): string {
  return said.replace(/\bnats\.(replicas|storage|sync|maxBytesPerShard)\b/g, 'spec.durability.$1');
}
