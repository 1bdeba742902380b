import type { KubeObject, ObjectName } from '../api/object.ts';
import { keyOf } from '../api/object.ts';
import type { ApiConnectionOptions, ApiRequest } from './connection.ts';
import { ApiConnection } from './connection.ts';
import { isNotFound, KubeError } from './errors.ts';
import type {
  ApplyOptions,
  CallOptions,
  DeleteOptions,
  Kube,
  KubeType,
  ListOptions,
  ListPage,
  PatchOptions,
  RawRequest,
  Watch,
  WatchHandler,
  WatchOptions,
} from './kube.ts';
import { FIELD_MANAGER, pathOf } from './kube.ts';
import { WatchStream } from './watch-stream.ts';

const DEFAULT_TIMEOUT_MS = 30_000;

/** Options of a {@link KubeClient}. */
export interface KubeClientOptions extends ApiConnectionOptions {
  /** Default timeout of a call: 30 s. For a watch, it covers the time until the response headers arrive. */
  readonly timeoutMs?: number;
}

/** A call that concerns one kind of object. */
interface Call {
  readonly verb: string;
  readonly method: ApiRequest['method'];
  readonly type: KubeType;
  readonly at: { readonly namespace?: string | undefined; readonly name?: string };
  readonly subresource?: string | undefined;
  readonly query?: Readonly<Record<string, string | undefined>>;
  readonly body?: object;
  readonly contentType?: string;
}

/** Implements {@link Kube} with the REST API of Kubernetes. */
export class KubeClient implements Kube {
  readonly #connection: ApiConnection;
  readonly #timeoutMs: number;

  /** @throws KubeError `invalid` if the configuration selects no cluster. */
  constructor(options: KubeClientOptions) {
    this.#connection = new ApiConnection(options);
    this.#timeoutMs = options.timeoutMs ?? DEFAULT_TIMEOUT_MS;
  }

  /** Cancels all pending calls. Open watches must be closed separately. */
  close(): void {
    this.#connection.close();
  }

  async list<T extends KubeObject>(type: KubeType<T>, options: ListOptions = {}): Promise<ListPage<T>> {
    const { namespace, labelSelector, fieldSelector, limit, resourceVersion } = options;
    const query = {
      labelSelector,
      fieldSelector,
      limit: limit?.toString(),
      continue: options.continue,
      resourceVersion,
    };
    const page = await this.#send<
      { items?: T[]; metadata?: { resourceVersion?: string; continue?: string } } | undefined
    >({ verb: 'list', method: 'GET', type, at: { namespace }, query }, options);
    const version = page?.metadata?.resourceVersion;
    // If a proxy's response were mistaken for an empty list, all objects would count as deleted.
    if (page === undefined || version === undefined)
      throw new KubeError('unavailable', `the response to list ${resourceOf(type)} is not a list`);
    const next = page.metadata?.continue;
    return {
      // List items lack `apiVersion` and `kind`.
      items: (page.items ?? []).map((item) => ({ ...item, apiVersion: type.apiVersion, kind: type.kind })),
      resourceVersion: version,
      ...(next === undefined || next === '' ? {} : { continue: next }),
    };
  }

  watch<T extends KubeObject>(type: KubeType<T>, options: WatchOptions, handler: WatchHandler<T>): Watch {
    const { namespace, labelSelector, fieldSelector, resourceVersion, timeoutSeconds } = options;
    const query = {
      watch: 'true',
      allowWatchBookmarks: 'true',
      labelSelector,
      fieldSelector,
      resourceVersion,
      timeoutSeconds: `${timeoutSeconds}`,
    };
    const request = this.#request({ verb: 'watch', method: 'GET', type, at: { namespace }, query }, {});
    return new WatchStream(
      (signal) => this.#connection.stream({ ...request, signal }),
      handler,
      request.target,
    );
  }

  get<T extends KubeObject>(type: KubeType<T>, at: ObjectName, options: CallOptions = {}): Promise<T> {
    return this.#send({ verb: 'get', method: 'GET', type, at }, options);
  }

  create<T extends KubeObject>(type: KubeType<T>, object: T, options: CallOptions = {}): Promise<T> {
    const { namespace } = object.metadata;
    const query = { fieldManager: FIELD_MANAGER };
    return this.#send(
      { verb: 'create', method: 'POST', type, at: { namespace }, query, body: object },
      options,
    );
  }

  apply<T extends KubeObject>(type: KubeType<T>, object: T, options: ApplyOptions = {}): Promise<T> {
    const { force = true, manager = FIELD_MANAGER, subresource } = options;
    const call: Call = {
      verb: 'apply',
      method: 'PATCH',
      type,
      at: object.metadata,
      subresource,
      query: { fieldManager: manager, force: `${force}` },
      body: object,
      contentType: 'application/apply-patch+yaml',
    };
    return this.#send(call, options);
  }

  patch<T extends KubeObject>(
    type: KubeType<T>,
    at: ObjectName,
    patch: object,
    options: PatchOptions = {},
  ): Promise<T> {
    const call: Call = {
      verb: 'patch',
      method: 'PATCH',
      type,
      at,
      subresource: options.subresource,
      query: { fieldManager: FIELD_MANAGER },
      body: patch,
      contentType: 'application/merge-patch+json',
    };
    return this.#send(call, options);
  }

  async delete(type: KubeType, at: ObjectName, options: DeleteOptions = {}): Promise<void> {
    const { uid, resourceVersion, propagation, gracePeriodSeconds } = options;
    const body = {
      apiVersion: 'v1',
      kind: 'DeleteOptions',
      preconditions: { uid, resourceVersion },
      propagationPolicy: propagation,
      gracePeriodSeconds,
    };
    await this.#send({ verb: 'delete', method: 'DELETE', type, at, body }, options);
  }

  async serves({ apiVersion, plural }: KubeType, options: CallOptions = {}): Promise<boolean> {
    const path = `/${apiVersion.includes('/') ? 'apis' : 'api'}/${apiVersion}`;
    try {
      const group = await this.raw<{ resources?: { name: string }[] }>({ ...options, method: 'GET', path });
      return group.resources?.some(({ name }) => name === plural) ?? false;
    } catch (error) {
      if (isNotFound(error)) return false;
      throw error;
    }
  }

  async raw<R>(request: RawRequest): Promise<R> {
    const { method, path, timeoutMs = this.#timeoutMs } = request;
    const target = { verb: method.toLowerCase(), resource: path, key: '' };
    return (await this.#connection.json({ ...request, target, timeoutMs })) as R;
  }

  async #send<R>(call: Call, options: CallOptions): Promise<R> {
    return (await this.#connection.json(this.#request(call, options))) as R;
  }

  #request(call: Call, { timeoutMs = this.#timeoutMs, signal }: CallOptions): ApiRequest {
    const { verb, method, type, subresource, query, body, contentType } = call;
    const { name } = call.at;
    const namespace = type.namespaced ? call.at.namespace : undefined;
    const at = { ...(namespace === undefined ? {} : { namespace }), ...(name === undefined ? {} : { name }) };
    return {
      target: {
        verb,
        resource: resourceOf(type, subresource),
        key: keyOf({ ...at, name: name ?? '' }),
      },
      method,
      path: pathOf(type, at, subresource),
      query,
      body,
      contentType,
      timeoutMs,
      signal,
    };
  }
}

/** The name of a resource in RBAC rules and errors, such as `statefulsets.apps` or `pods/eviction`. */
function resourceOf({ apiVersion, plural }: KubeType, subresource?: string): string {
  const slash = apiVersion.indexOf('/');
  const group = slash === -1 ? '' : `.${apiVersion.slice(0, slash)}`;
  return `${plural}${group}${subresource === undefined ? '' : `/${subresource}`}`;
}
