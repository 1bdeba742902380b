import type { PeerCertificate } from 'node:tls';
import type { Handler } from '../transport/grpc/call.ts';
import type { Done } from '../std/done.ts';
import type { BrokerResponse, BrokerRpc } from '../broker/rpc/router.ts';
import {
  DEFAULT_NAMESPACE,
  DEFAULT_NAMESPACE_WORD,
  isNamespace,
  NAMESPACE_ADVICE,
} from '../core/namespace.ts';
import { HubError, toHubError } from '../std/errors.ts';
import type { Namespaces } from './policy/namespaces.ts';
import type { Policy } from './policy/policy.ts';
import type { Principal } from './policy/principal.ts';
import type { Action } from './policy/permissions.ts';
import { Permissions } from './policy/permissions.ts';
import { NamespaceMapper } from '../wire/native/namespace-mapper.ts';
import { received } from '../wire/native/service.ts';
import { statusOf } from '../obs/internal-errors.ts';
import type { Actor, Audit } from './audit.ts';
import type { Credentials, Authenticator } from './authenticator.ts';
import { addressOfPeer } from './authenticator.ts';
import { isProxied } from '../transport/local-caller.ts';

/** How many principals' rights are cached. */
const REMEMBERED = 10_000;

/** How long to wait for each broker when all of them are asked, in milliseconds. */
const POLL_MS = 2000;

/** The metadata key for the namespace that a call refers to, if it isn't the caller's own. */
const NAMESPACE_KEY = 'agenthub-namespace';

/** What a gRPC call tells about its caller. */
export interface CallCredentials {
  readonly metadata: { get(name: string): readonly unknown[] };
  getPeer(): string;
  getPath(): string;
  getAuthContext(): { readonly sslPeerCertificate?: PeerCertificate };
}

/** An authenticated caller. */
export interface Caller {
  readonly principal: Principal;
  readonly peer: string;
  /** The caller as the audit log names it. */
  readonly actor: Actor;
  /** Translates the names of the namespace that the call refers to. */
  readonly names: NamespaceMapper;
  /** Whether its sessions must be protected from other callers, who may be strangers. */
  readonly isolated: boolean;
  /** What it may do under the policy that was in force when it was admitted. */
  readonly permissions: Permissions;
  /** What it may do under the current policy, with its current groups. */
  currentPermissions(): Permissions;
  /** Whether its credentials are still valid, apart from their expiry. */
  isStillValid(): boolean;
  /** Throws HubError `permission`, and writes it to the audit log, if the caller may not do that now. */
  require(act: Action, field: string): void;
  /** Writes the refusal to the audit log, and throws it. */
  refuse(refusal: HubError): never;
  /** Returns a check for each task that it publishes, or `undefined` if it may publish everything. */
  guard(permissions: Permissions): Guard | undefined;
}

/** Returns the reason why a task may not be published, or `undefined` if it may. */
type Guard = (mailbox: string, type: string, requester: string) => HubError | undefined;

/** The dependencies of a {@link AccessControl}. */
export interface AccessControlOptions {
  readonly authenticator: Authenticator;
  readonly audit: Audit;
  /** The current policy, or `undefined` if there is none. */
  readonly policy: () => Policy | undefined;
  /** The configured namespaces. By default, there is only the default one. */
  readonly namespaces?: (() => Namespaces) | undefined;
  /** Whether credentials can name a namespace. */
  readonly showNamespaces?: (() => boolean) | undefined;
}

/** Authenticates callers, and determines their rights. */
export class AccessControl {
  readonly audit: Audit;
  private readonly options: AccessControlOptions;
  private readonly known = new Map<string, Permissions>();
  private judgedBy: Policy | undefined;

  constructor(options: AccessControlOptions) {
    this.options = options;
    this.audit = options.audit;
  }

  /** Whether there may be namespaces other than the default one. */
  get multiTenant(): boolean {
    const { namespaces, showNamespaces } = this.options;
    return showNamespaces?.() === true || namespaces?.().empty === false;
  }

  /**
   * Authenticates the caller of a gRPC method. The error is `unauthenticated` or, for the namespace that it asks for,
   * `permission` or `invalid`.
   */
  admit(caller: CallCredentials, done: Done<Caller>): void {
    const [asked] = caller.metadata.get(NAMESPACE_KEY);
    const namespace = typeof asked === 'string' && asked !== '' ? asked : undefined;
    this.enterWith(credentialsOf(caller), caller.getPeer(), caller.getPath(), done, namespace);
  }

  /**
   * Authenticates a caller with these credentials, who wants to do `action`.
   *
   * @param asked the namespace that the call refers to, in its user-facing form. By default, the caller's own.
   */
  enterWith(
    credentials: Credentials,
    peer: string,
    action: string,
    done: Done<Caller>,
    asked?: string,
  ): void {
    const { authenticator, audit } = this.options;
    authenticator.authenticate(credentials, (error, principal) => {
      if (error) {
        audit.refused({ who: '', peer }, action, error);
        return done(error, undefined);
      }
      const home = this.namespaceOf(principal);
      const namespace = asked === undefined ? home : asked === DEFAULT_NAMESPACE_WORD ? '' : asked;
      const refusal = this.namespaceRefusal(principal, namespace);
      if (refusal) {
        audit.refused(actorIn(home, principal, peer), action, refusal);
        return done(refusal, undefined);
      }
      done(undefined, new AuthenticatedCaller(this, principal, namespace, peer, action));
    });
  }

  /** Whether that principal would still be admitted to that namespace. */
  isStillValid(principal: Principal, namespace: string): boolean {
    const now = this.options.authenticator.renewed(principal);
    return now !== undefined && !this.namespaceRefusal(now, namespace);
  }

  /** The principal's own namespace: the one in its credentials or, if they name none, the one configured for it. */
  private namespaceOf(principal: Principal): string {
    return principal.namespace !== ''
      ? principal.namespace
      : (this.options.namespaces?.().of(principal) ?? DEFAULT_NAMESPACE);
  }

  /** The reason why the principal may not use that namespace, or `undefined` if it may. */
  private namespaceRefusal(principal: Principal, namespace: string): HubError | undefined {
    const home = this.namespaceOf(principal);
    if (namespace === home) return undefined;
    const field = NAMESPACE_KEY;
    if (home !== DEFAULT_NAMESPACE) {
      return new HubError('permission', `${principal.name} may not leave its namespace, ${home}`, { field });
    }
    if (!isNamespace(namespace)) return new HubError('invalid', NAMESPACE_ADVICE, { field });
    return this.permissionsOf(principal, home).refusal({ verb: 'admin', resource: 'namespaces' }, field);
  }

  /** The principal with its current groups. */
  renewed(principal: Principal): Principal {
    return this.options.authenticator.renewed(principal) ?? principal;
  }

  /** What the principal may do in that namespace under the current policy. */
  permissionsOf(principal: Principal, namespace: string): Permissions {
    const policy = this.options.policy();
    if (policy !== this.judgedBy || this.known.size >= REMEMBERED) this.known.clear();
    this.judgedBy = policy;
    const key = [namespace, principal.role, principal.name, ...principal.groups].join('\n');
    let permissions = this.known.get(key);
    if (permissions === undefined)
      this.known.set(key, (permissions = Permissions.of(principal, policy, namespace)));
    return permissions;
  }
}

/** An authenticated caller with the action that it was admitted for. */
class AuthenticatedCaller implements Caller {
  readonly principal: Principal;
  readonly permissions: Permissions;
  readonly peer: string;
  readonly names: NamespaceMapper;
  private readonly access: AccessControl;
  private readonly action: string;

  constructor(access: AccessControl, principal: Principal, namespace: string, peer: string, action: string) {
    this.access = access;
    this.principal = principal;
    this.names = NamespaceMapper.of(namespace);
    this.permissions = access.permissionsOf(principal, namespace);
    this.peer = peer;
    this.action = action;
  }

  get actor(): Actor {
    return actorIn(this.names.namespace, this.principal, this.peer);
  }

  get isolated(): boolean {
    return this.permissions.limited || !this.names.isDefault || this.access.multiTenant;
  }

  currentPermissions(): Permissions {
    return this.access.permissionsOf(this.access.renewed(this.principal), this.names.namespace);
  }

  isStillValid(): boolean {
    return this.access.isStillValid(this.principal, this.names.namespace);
  }

  require(act: Action, field: string): void {
    const refusal = this.currentPermissions().refusal(act, field);
    if (refusal) this.refuse(refusal);
  }

  refuse(refusal: HubError): never {
    this.access.audit.refused(this.actor, this.action, refusal);
    throw refusal;
  }

  guard(permissions: Permissions): Guard | undefined {
    if (!permissions.limited) return undefined;
    return (to, type, requester) => {
      if (permissions.publishes(to, type, requester)) return undefined;
      const refusal = permissions.refusal({ verb: 'publish', resource: to, type, requester }, 'task.to');
      if (refusal) this.access.audit.refused(this.actor, this.action, refusal);
      return refusal;
    };
  }
}

function actorIn(namespace: string, { name: who }: Principal, peer: string): Actor {
  return { who, peer, ...(namespace === DEFAULT_NAMESPACE ? {} : { namespace }) };
}

function credentialsOf(caller: CallCredentials): Credentials {
  const { metadata } = caller;
  const [authorization] = metadata.get('authorization');
  // A proxy on this machine speaks for other clients, who must not be trusted like local ones.
  const direct = !isProxied((name) => metadata.get(name).length > 0);
  return {
    authorization: typeof authorization === 'string' ? authorization : undefined,
    address: direct ? addressOfPeer(caller.getPeer()) : undefined,
    certificate: () => caller.getAuthContext().sslPeerCertificate,
  };
}

/**
 * Creates a unary handler for authenticated callers. Whatever `answer` throws or rejects with becomes the status of the
 * call. `answer` gets and returns all names in the form used inside the cluster.
 */
export function unary<Request, Response>(
  access: Pick<AccessControl, 'admit'>,
  answer: (request: Request, admission: Caller, caller: CallCredentials) => Response | Promise<Response>,
): Handler<Request, Response> {
  return (call, respond) => {
    access.admit(call, (refused, caller) => {
      if (refused) return respond(statusOf(refused));
      const { names } = caller;
      const answered = async (): Promise<Response> =>
        names.leaving(await answer(names.entering(received(call.request)), caller, call));
      answered().then(
        (response) => respond(null, response),
        (error: unknown) => respond(statusOf(names.isDefault ? error : names.error(toHubError(error)))),
      );
    });
  };
}

/** Like {@link promised}, for functions that only report whether they have failed. */
export function succeeded(act: (done: (error: HubError | undefined) => void) => void): Promise<undefined> {
  return promised((done) => act((error) => (error ? done(error, undefined) : done(undefined, undefined))));
}

/** Turns a function with a callback into a promise. It rejects if `act` throws. */
export function promised<T>(act: (done: Done<T>) => void): Promise<T> {
  return new Promise((resolve, reject) => {
    try {
      act((error, value) => (error ? reject(error) : resolve(value)));
    } catch (error) {
      reject(toHubError(error));
    }
  });
}

/** Asks all live brokers. Waits for each for at most `timeoutMs`. */
export function polled<Request, Response>(
  question: BrokerRpc<Request, Response>,
  request: Request,
  timeoutMs = POLL_MS,
): Promise<readonly BrokerResponse<Response>[]> {
  return promised((done) => question.ofEach(request, timeoutMs, (answers) => done(undefined, answers)));
}
