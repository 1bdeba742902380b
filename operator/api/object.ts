/** An owner of an object. The object is garbage-collected after its owners are deleted. */
export interface OwnerReference {
  readonly apiVersion: string;
  readonly kind: string;
  readonly name: string;
  readonly uid: string;
  /** Whether it is the owner that manages the object; there is at most one. */
  readonly controller?: boolean;
  readonly blockOwnerDeletion?: boolean;
}

/** The fields that one manager has set, as recorded by the API server. */
export interface ManagedFields {
  readonly manager?: string;
  readonly operation?: string;
  readonly apiVersion?: string;
  readonly subresource?: string;
  readonly time?: string;
  /** FieldsV1: the tree of the fields; see operator/kube/owned-fields.ts. */
  readonly fieldsV1?: object;
}

/** The metadata that the operator reads or writes. Other members are kept as they are. */
export interface ObjectMeta {
  readonly name: string;
  /** Undefined for objects without a namespace. */
  readonly namespace?: string;
  /** Set by the API server, like all fields down to `managedFields`. */
  readonly uid?: string;
  /** The version of the object. Later versions are larger decimal numbers. */
  readonly resourceVersion?: string;
  /** Incremented by every change of the spec. */
  readonly generation?: number;
  /** RFC 3339. */
  readonly creationTimestamp?: string;
  /** RFC 3339. Set while the object is being deleted. */
  readonly deletionTimestamp?: string;
  readonly managedFields?: readonly ManagedFields[];
  readonly labels?: Readonly<Record<string, string>>;
  readonly annotations?: Readonly<Record<string, string>>;
  readonly ownerReferences?: readonly OwnerReference[];
  readonly finalizers?: readonly string[];
}

/**
 * An object of Kubernetes, as plain JSON. It must never be changed in place, because caches share it.
 *
 * Kinds with other top-level members extend it: `interface ConfigMap extends KubeObject { readonly data?: … }`.
 */
export interface KubeObject<Spec = unknown, Status = unknown> {
  readonly apiVersion: string;
  readonly kind: string;
  readonly metadata: ObjectMeta;
  readonly spec?: Spec;
  readonly status?: Status;
}

/** The name of an object, with its namespace if it has one. */
export interface ObjectName {
  readonly namespace?: string;
  readonly name: string;
}

/** `namespace/name`, or `name` alone: the key of an object in caches and queues. */
export function keyOf({ namespace, name }: ObjectName): string {
  return namespace === undefined ? name : `${namespace}/${name}`;
}

/** The reverse of {@link keyOf}. */
export function nameOf(key: string): ObjectName {
  const slash = key.indexOf('/');
  return slash === -1 ? { name: key } : { namespace: key.slice(0, slash), name: key.slice(slash + 1) };
}

/** The owner that manages the object, if any. */
export function controllerOf(object: KubeObject): OwnerReference | undefined {
  return object.metadata.ownerReferences?.find((owner) => owner.controller === true);
}
