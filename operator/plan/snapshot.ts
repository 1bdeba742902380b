import type { PlacementDocument } from '../../src/wire/documents/placement-document.ts';
import type { BrokerCluster } from '../api/brokercluster.ts';
import type { KubeObject } from '../api/object.ts';
import type { JobView } from './backup/job-view.ts';
import { nameOf } from './context.ts';
import type { OptionalKinds, VolumeView } from './context.ts';
import type { NatsKeys, NatsSecretData } from './nats/keys.ts';
import type { PodProblem, PodView } from './pod-view.ts';
import type { PoolState, StatefulSetObject } from './pools/pool.ts';
import type { Blocker } from './status/input.ts';
import type { ImageDefaults } from './image-defaults.ts';
import type { NodeView } from './nodes.ts';

/** What a plan needs to know about a Secret, without its contents. */
export interface SecretView {
  /** The keys with non-empty values. */
  readonly keys: readonly string[];
  /** Changes with the contents. */
  readonly fingerprint: string;
}

/** The observed state of a cluster: the input of a plan. */
export interface Snapshot {
  /** Unix ms. */
  readonly now: number;
  readonly cluster: BrokerCluster;
  readonly kinds: OptionalKinds;
  /** The images for new clusters whose spec names none. */
  readonly defaultImages: ImageDefaults;
  /** Whether pods have IPv6 addresses. */
  readonly ipv6?: boolean | undefined;
  /** Whether pods omit their user and group IDs, which OpenShift assigns. */
  readonly openshift?: boolean | undefined;
  /** All existing child objects, except for pods and Secrets. */
  readonly children: readonly KubeObject[];
  /** Pods, Jobs, Secrets and claims, with only their metadata. */
  readonly dependents?: readonly KubeObject[] | undefined;
  /** The children and generated Secrets that have no owner. */
  readonly orphans?: readonly KubeObject[] | undefined;
  /** Remaining objects of a deleted cluster with the same name. */
  readonly former?: readonly string[] | undefined;
  /** By pool name. */
  readonly pods: Readonly<Record<string, readonly PodView[]>>;
  readonly natsPods: readonly PodView[];
  /** Why the pod of the indexer is failing, if it is. */
  readonly indexerProblem?: PodProblem | undefined;
  /** All nodes; undefined if they aren't needed, or can't be listed. */
  readonly nodes?: readonly NodeView[] | undefined;
  /** The Jobs that take backups, oldest first. */
  readonly backupJobs?: readonly JobView[] | undefined;
  /** The Jobs for `spec.restore`. */
  readonly restoreJobs?: readonly JobView[] | undefined;
  /** The Secrets that exist, among those that the spec references or the operator creates. */
  readonly secrets: Readonly<Record<string, SecretView>>;
  /** `AcceptedTokens.revision`; undefined unless brokers can mount the generated agent tokens. */
  readonly tokensRevision?: string | undefined;
  /** The public keys of users of managed NATS; undefined if their Secrets don't exist yet, or can't be read. */
  readonly natsKeys?: NatsKeys | undefined;
  /** The claims of managed NATS servers that may have data, whoever created them. */
  readonly natsClaims?: readonly string[] | undefined;
  /** The existing volumes of the managed NATS servers. */
  readonly natsVolumes?: readonly VolumeView[] | undefined;
  /** The issuer of service account tokens; undefined if it is not needed, or unknown. */
  readonly issuer?: string | undefined;
  /** The pools and placement rules that a broker reported; undefined if no broker responded. */
  readonly placement?: PlacementDocument | undefined;
  /** Why Kubernetes fails to create pods, if it does. */
  readonly refused?: readonly Blocker[] | undefined;
  readonly foreignAutoscalers: readonly string[];
  /** Failures of the previous reconcile, each with its remedy. */
  readonly blockers: readonly Blocker[];
  /** Generates a new random token. */
  readonly token: () => string;
  /** Generates the seed of a new NATS user. */
  readonly natsSeed: () => string;
  /** Derives the route passwords from the existing seeds. */
  readonly routePasswords: () => NatsSecretData;
}

/** The StatefulSet and the pods of a pool. */
export function poolState({ cluster, children, pods }: Snapshot, pool: string): PoolState {
  return { set: find(children, 'StatefulSet', nameOf.pool(cluster, pool)), pods: pods[pool] ?? [] };
}

/** The child with that kind and name. */
export function find(
  children: readonly KubeObject[],
  kind: string,
  name: string,
): StatefulSetObject | undefined {
  return children.find((object) => object.kind === kind && object.metadata.name === name) as
    | StatefulSetObject
    | undefined;
}
