import {
  DEFAULT_NAMESPACE,
  isNamespace,
  NAMESPACE_ADVICE,
  namespaceNamed,
  WEBHOOKS_NAMESPACE,
} from '../core/namespace.ts';
import type { Done } from '../std/done.ts';
import { HubError } from '../std/errors.ts';
import type { Tenant } from '../core/overload/fair-shares.ts';
import type { CallInfo } from '../transport/call-info.ts';
import { Broker } from '../wire/gen/agenthub/v1/broker_pb.ts';
import { NamespaceMapper } from '../wire/native/namespace-mapper.ts';
import { pathOf } from '../wire/native/service.ts';
import type { Actor, Audit, AuditTarget } from './audit.ts';
import type { Authenticator } from './authenticator.ts';
import { Namespaces } from './policy/namespaces.ts';
import type { Action } from './policy/permissions.ts';
import { Permissions } from './policy/permissions.ts';
import { CHOOSE_NAMESPACE_VERB, membershipAdvice } from './policy/platform.ts';
import type { Policy } from './policy/policy.ts';
import type { Principal } from './policy/principal.ts';

/** How many principals' permissions are cached. */
const MAX_CACHED = 10_000;

/** The header in which a call names a namespace other than the caller's own. */
const NAMESPACE_KEY = 'agenthub-namespace';

const CHOOSE_NAMESPACE: Action = { verb: 'admin', resource: CHOOSE_NAMESPACE_VERB };

const OPEN_SESSION = pathOf(Broker.method.connect);

/** An authenticated caller. */
export interface Caller {
  readonly principal: Principal;
  readonly peer: string;
  /** Maps the names of the namespace that the call refers to. */
  readonly names: NamespaceMapper;
  /** Whose share of the broker's limits the caller uses. */
  readonly tenant: Tenant;
  /** Whether other callers must be kept from resuming this caller's sessions. */
  readonly isolated: boolean;
  /** The permissions at the time of authentication. */
  readonly permissions: Permissions;
  /** The permissions under the current policy, with the principal's current groups. */
  currentPermissions(): Permissions;
  /** Whether the credentials have not been revoked. Does not check their expiry. */
  isStillValid(): boolean;
  /** Whether its calls may name any namespace. */
  mayChooseNamespace(): boolean;
  /** Audits and throws HubError `permission` unless the current permissions allow the action. */
  require(action: Action, field: string, on?: string): void;
  /** Audits the refusal, and throws it. `on` is the target of the call. */
  refuse(refusal: HubError, on?: string): never;
  /** Returns the check that authorizes each published task under `permissions`, and audits refusals. */
  guard(permissions: Permissions): Guard;
  /** Runs an administrative operation on `target`, and writes its outcome to the audit log. */
  audited<T>(operation: string, target: AuditTarget<T>, run: () => Promise<T>): Promise<T>;
}

/** Returns the reason why a task may not be published, or `undefined` if it may. */
type Guard = (mailbox: string, type: string, requester: string) => HubError | undefined;

/** The dependencies of an {@link AccessControl}. */
export interface AccessControlOptions {
  readonly authenticator: Authenticator;
  readonly audit: Audit;
  /** The current policy, or `undefined` if there is none. */
  readonly policy: () => Policy | undefined;
  /** The configured namespaces. By default, there is only the default one. */
  readonly namespaces?: (() => Namespaces) | undefined;
  /** Whether credentials can name a namespace. */
  readonly showNamespaces?: (() => boolean) | undefined;
  /** The Kubernetes namespaces whose service accounts are admitted, besides those that `namespaces` names. Default: all. */
  readonly kubernetesNamespaces?: readonly string[] | undefined;
  /** Whether no file that grants access is invalid or has just changed. Default: true. */
  readonly isSettled?: (() => boolean) | undefined;
}

/** Authenticates callers, and determines their namespace and permissions. */
export class AccessControl {
  readonly audit: Audit;
  private readonly options: AccessControlOptions;
  private readonly cache = new Map<string, Permissions>();
  private cachedPolicy: Policy | undefined;

  constructor(options: AccessControlOptions) {
    this.options = options;
    this.audit = options.audit;
  }

  /** Whether there may be namespaces other than the default one. */
  get multiTenant(): boolean {
    return this.options.showNamespaces?.() === true || !this.namespaces.empty;
  }

  /**
   * Authenticates a call. The error is `unauthenticated` or, for its namespace, `permission` or `invalid`. A session
   * gets `unavailable` instead while a file may be half written, because a refusal ends its client for good.
   */
  authenticate(call: CallInfo, done: Done<Caller>): void {
    const { peer, action, namespace: requested } = call;
    const { authenticator, audit } = this.options;
    authenticator.authenticate(call, (error, principal) => {
      if (error) {
        audit.refused({ who: '', peer }, action, error);
        return done(this.provisional(error, action), undefined);
      }
      const ownNamespace = this.namespaceOf(principal);
      const namespace = requested === undefined ? ownNamespace : namespaceNamed(requested);
      const refusal = this.namespaceRefusal(principal, namespace);
      if (refusal) {
        audit.refused(actorIn(ownNamespace, principal, peer), action, refusal);
        return done(this.provisional(refusal, action), undefined);
      }
      done(undefined, new AuthenticatedCaller(this, principal, namespace, peer, action));
    });
  }

  /** Whether a policy is configured. */
  get hasPolicy(): boolean {
    return this.options.policy() !== undefined;
  }

  /** A caller whose credentials carry its permissions, which no change of the configured policy affects. */
  delegated(
    principal: Principal,
    permissions: Permissions,
    { peer, action }: Pick<CallInfo, 'peer' | 'action'>,
  ): Caller {
    const authority: Authority = {
      audit: this.audit,
      multiTenant: this.multiTenant,
      permissionsOf: () => permissions,
      renewed: () => principal,
      isStillValid: () => this.options.authenticator.renewed(principal) !== undefined,
      mayChooseNamespace: () => false,
    };
    return new AuthenticatedCaller(authority, principal, principal.namespace, peer, action);
  }

  /** Whether the principal's credentials are not revoked, and still allow the namespace. */
  isStillValid(principal: Principal, namespace: string): boolean {
    const now = this.options.authenticator.renewed(principal);
    return now !== undefined && !this.namespaceRefusal(now, namespace);
  }

  /** Whether the principal's calls may name any namespace. The permissions in its own namespace decide. */
  mayChooseNamespace(principal: Principal): boolean {
    return this.permissionsOf(principal, this.namespaceOf(principal)).may(CHOOSE_NAMESPACE);
  }

  private provisional(refusal: HubError, action: string): HubError {
    if (action !== OPEN_SESSION || this.options.isSettled?.() !== false) return refusal;
    const message = `an access file of the broker is invalid or has just changed, so try again; at present ${refusal.message}`;
    return new HubError('unavailable', message, { retryAfterMs: 1000 });
  }

  private get namespaces(): Namespaces {
    return this.options.namespaces?.() ?? Namespaces.none;
  }

  /** The principal's own namespace: the one in its credentials or, if they name none, the one configured for it. */
  private namespaceOf(principal: Principal): string {
    return principal.namespace !== '' ? principal.namespace : this.namespaces.of(principal);
  }

  /** The reason why valid credentials give the principal no namespace at all, or `undefined`. */
  private whyNotAdmitted(principal: Principal): string | undefined {
    const { namespaces } = this;
    const { name, source } = principal;
    if (namespaces.hasWithdrawn(principal))
      return `${name} has no namespace, because auth.namespacesFile is invalid and lacks its entry; correct that file`;
    const admitted = this.options.kubernetesNamespaces;
    if (source === 'serviceaccount' && admitted && !namespaces.has(principal)) {
      if (admitted.some((own) => name.startsWith(`serviceaccount:${own}/`))) return undefined;
      const who =
        admitted.length > 0 ? `of the Kubernetes namespace ${admitted.join(', ')}` : 'in auth.namespacesFile';
      return `${name} is not admitted: without a policy, only the service accounts ${who} are; give it a rule in auth.policyFile`;
    }
    const why = namespaces.whyTenantIsUnknown(principal);
    return why !== undefined && this.permissionsOf(principal, DEFAULT_NAMESPACE).isEmpty
      ? `${name} has no namespace: ${why}; ${membershipAdvice(name)}`
      : undefined;
  }

  /** The reason why the principal may not use that namespace, or `undefined` if it may. */
  private namespaceRefusal(principal: Principal, namespace: string): HubError | undefined {
    const why = this.whyNotAdmitted(principal);
    if (why !== undefined) return new HubError('permission', why);
    const ownNamespace = this.namespaceOf(principal);
    if (namespace === ownNamespace) return undefined;
    const field = NAMESPACE_KEY;
    if (ownNamespace !== DEFAULT_NAMESPACE) {
      return new HubError('permission', `${principal.name} may use only its own namespace, ${ownNamespace}`, {
        field,
      });
    }
    if (!isNamespace(namespace) && namespace !== WEBHOOKS_NAMESPACE)
      return new HubError('invalid', NAMESPACE_ADVICE, { field });
    return this.permissionsOf(principal, ownNamespace).refusal(CHOOSE_NAMESPACE, field);
  }

  /** The principal with its current groups. */
  renewed(principal: Principal): Principal {
    return this.options.authenticator.renewed(principal) ?? principal;
  }

  /** What the principal may do in that namespace under the current policy. */
  permissionsOf(principal: Principal, namespace: string): Permissions {
    const policy = this.options.policy();
    if (policy !== this.cachedPolicy || this.cache.size >= MAX_CACHED) this.cache.clear();
    this.cachedPolicy = policy;
    const { role, name, groups, unknownGroups } = principal;
    const why = this.namespaces.whyTenantIsUnknown(principal);
    const key = [namespace, why, unknownGroups, role, name, ...groups].join('\n');
    let permissions = this.cache.get(key);
    if (permissions === undefined) {
      permissions =
        why === undefined
          ? Permissions.of(principal, policy, namespace)
          : Permissions.ofUnknownTenant(principal, policy, namespace, why);
      this.cache.set(key, permissions);
    }
    return permissions;
  }
}

/** What determines the rights of a caller. */
type Authority = Pick<
  AccessControl,
  'audit' | 'multiTenant' | 'permissionsOf' | 'renewed' | 'isStillValid' | 'mayChooseNamespace'
>;

/** An authenticated caller, with the RPC or route that the audit log names. */
class AuthenticatedCaller implements Caller {
  readonly principal: Principal;
  readonly permissions: Permissions;
  readonly peer: string;
  readonly names: NamespaceMapper;
  private readonly access: Authority;
  private readonly action: string;

  constructor(access: Authority, principal: Principal, namespace: string, peer: string, action: string) {
    this.access = access;
    this.principal = principal;
    this.names = NamespaceMapper.of(namespace);
    this.permissions = access.permissionsOf(principal, namespace);
    this.peer = peer;
    this.action = action;
  }

  private get actor(): Actor {
    return actorIn(this.names.namespace, this.principal, this.peer);
  }

  get tenant(): Tenant {
    return this.names.isDefault && !this.access.multiTenant ? undefined : this.names.namespace;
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

  mayChooseNamespace(): boolean {
    return this.access.mayChooseNamespace(this.access.renewed(this.principal));
  }

  require(requested: Action, field: string, on?: string): void {
    const refusal = this.currentPermissions().refusal(requested, field);
    if (refusal) this.refuse(refusal, on);
  }

  refuse(refusal: HubError, on?: string): never {
    this.access.audit.refused(this.actor, this.action, refusal, on);
    throw refusal;
  }

  guard(permissions: Permissions): Guard {
    if (!permissions.limited) return allowAll;
    return (resource, type, requester) => {
      if (permissions.mayPublish(resource, type, requester)) return undefined;
      const refusal = permissions.refusal({ verb: 'publish', resource, type, requester }, 'task.to');
      if (refusal) this.access.audit.refused(this.actor, this.action, refusal);
      return refusal;
    };
  }

  audited<T>(operation: string, target: AuditTarget<T>, run: () => Promise<T>): Promise<T> {
    return this.access.audit.during(this.actor, operation, target, run);
  }
}

function actorIn(namespace: string, { name: who }: Principal, peer: string): Actor {
  return { who, peer, ...(namespace === DEFAULT_NAMESPACE ? {} : { namespace }) };
}

function allowAll(): undefined {}
