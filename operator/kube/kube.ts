import type { KubeObject, ObjectName } from '../api/object.ts';

/** A kind of object, with its name in URLs. */
export interface KubeType<T extends KubeObject = KubeObject> {
  /** `v1`, `apps/v1`. */
  readonly apiVersion: string;
  readonly kind: string;
  /** Lower case: `statefulsets`. */
  readonly plural: string;
  readonly namespaced: boolean;
  /** Never set. Connects the kind with the TypeScript type of its objects. */
  readonly object?: T;
}

/** Options of every call. */
export interface CallOptions {
  /** Aborts the call, which then rejects with `cancelled`. */
  readonly signal?: AbortSignal;
  /** Timeout after which the call rejects with `deadline`. Default: the client's. */
  readonly timeoutMs?: number;
}

/** Selects objects. */
export interface Selection {
  /** Only in this namespace; undefined: in all. */
  readonly namespace?: string;
  /** `app=agenthub,tier!=test` */
  readonly labelSelector?: string;
  /** `metadata.name=planner` */
  readonly fieldSelector?: string;
}

/** Options of a list, or of one of its pages. */
export interface ListOptions extends Selection, CallOptions {
  /** Maximum number of objects per page; undefined: no pagination. */
  readonly limit?: number;
  /** The `continue` of the previous page. */
  readonly continue?: string;
  /** Undefined: the newest state, confirmed by a quorum. `0`: whatever the server has in its cache. */
  readonly resourceVersion?: string;
}

/** A page of a list. */
export interface ListPage<T extends KubeObject> {
  readonly items: readonly T[];
  /** The version that all pages of this list show. A watch can continue from here. */
  readonly resourceVersion: string;
  /** Undefined for the last page. */
  readonly continue?: string;
}

/** Options of a watch. */
export interface WatchOptions extends Selection {
  readonly resourceVersion: string;
  /** After how many seconds the server ends the watch. */
  readonly timeoutSeconds: number;
}

/** Callbacks of a watch. None is called after it was closed. */
export interface WatchHandler<T extends KubeObject> {
  /** The response headers have arrived. */
  opened(): void;
  added(object: T): void;
  modified(object: T): void;
  /** `object` is the last state. */
  deleted(object: T): void;
  /** All changes up to this version have been reported. */
  bookmark(resourceVersion: string): void;
  /**
   * Called once, last. Without an error, the server ended the watch normally. After `isExpired(error)`, list
   * again.
   */
  ended(error?: Error): void;
}

/** A running watch. */
export interface Watch {
  /** Ends the watch. Its handler is not called any more. */
  close(): void;
}

/** Options of {@link Kube.apply}. */
export interface ApplyOptions extends CallOptions {
  /**
   * Whether to take over fields that others own. Otherwise such a field causes a `conflict` that names it. Default:
   * true.
   */
  readonly force?: boolean;
  /** The field manager that owns the fields from then on. Default: the operator's. */
  readonly manager?: string;
  /** `status`, `scale`. */
  readonly subresource?: string;
}

/** Options of {@link Kube.patch}. */
export interface PatchOptions extends CallOptions {
  /** `status`, `scale`. */
  readonly subresource?: string;
}

/** Options of {@link Kube.delete}. */
export interface DeleteOptions extends CallOptions {
  /** Delete only the object with this uid, not a later one of the same name; otherwise `conflict`. */
  readonly uid?: string;
  /** Delete only this version; otherwise `conflict`. */
  readonly resourceVersion?: string;
  /**
   * What happens to the objects that it owns. Default: the server's, which is Background for nearly all kinds.
   */
  readonly propagation?: 'Background' | 'Foreground' | 'Orphan';
  /** 0: at once, without waiting for the kubelet. Only for pods on dead nodes. */
  readonly gracePeriodSeconds?: number;
}

/** A request without a method of its own, such as an eviction, a scale or discovery. */
export interface RawRequest extends CallOptions {
  readonly method: 'GET' | 'POST' | 'PUT' | 'PATCH' | 'DELETE';
  /** The path from the root of the API server, such as `/api/v1/namespaces/x/pods/y/eviction`; see {@link pathOf}. */
  readonly path: string;
  readonly query?: Readonly<Record<string, string>>;
  /** Sent as JSON. */
  readonly body?: unknown;
  /** Default: `application/json`. */
  readonly contentType?: string;
}

/**
 * The part of the Kubernetes API that the operator needs.
 *
 * Every failure is a `KubeError` (errors.ts). Writes are never retried here: after `unavailable` or `deadline` the
 * caller does not know whether they took effect, so they must be safe to repeat.
 */
export interface Kube {
  list<T extends KubeObject>(type: KubeType<T>, options?: ListOptions): Promise<ListPage<T>>;
  /** Watches with bookmarks. The handler is never called before this returns. */
  watch<T extends KubeObject>(type: KubeType<T>, options: WatchOptions, handler: WatchHandler<T>): Watch;
  get<T extends KubeObject>(type: KubeType<T>, name: ObjectName, options?: CallOptions): Promise<T>;
  create<T extends KubeObject>(type: KubeType<T>, object: T, options?: CallOptions): Promise<T>;
  /**
   * Server-side apply, as the field manager `agenthub-operator`. Creates the object, or takes ownership of the given
   * fields, and removes other fields that only this manager had set. Other managers' fields stay.
   */
  apply<T extends KubeObject>(type: KubeType<T>, object: T, options?: ApplyOptions): Promise<T>;
  /**
   * Applies a JSON merge patch (RFC 7386) to an existing object. With `metadata.resourceVersion` in `patch` it fails
   * with `conflict` if the object has changed since that version.
   */
  patch<T extends KubeObject>(
    type: KubeType<T>,
    name: ObjectName,
    patch: object,
    options?: PatchOptions,
  ): Promise<T>;
  /** Deletes an object. Fails with `not_found` if it does not exist. */
  delete(type: KubeType, name: ObjectName, options?: DeleteOptions): Promise<void>;
  /** Whether the API server serves this kind; `false` until its CRD is installed. */
  serves(type: KubeType, options?: CallOptions): Promise<boolean>;
  /** Sends any other request, and returns the JSON response. */
  raw<R>(request: RawRequest): Promise<R>;
}

/** The field manager that owns the fields that the operator has set. */
export const FIELD_MANAGER = 'agenthub-operator';

/** The path of an object, of one of its subresources, or, without a name, of its collection. */
export function pathOf(
  type: KubeType,
  { namespace, name }: Partial<ObjectName>,
  subresource?: string,
): string {
  const parts = [type.apiVersion.includes('/') ? 'apis' : 'api', ...type.apiVersion.split('/')];
  if (type.namespaced && namespace !== undefined) parts.push('namespaces', namespace);
  parts.push(type.plural);
  if (name !== undefined) parts.push(name);
  if (subresource !== undefined) parts.push(subresource);
  return `/${parts.map(encodeURIComponent).join('/')}`;
}
