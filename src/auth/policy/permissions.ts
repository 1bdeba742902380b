import { bareName, DEFAULT_NAMESPACE, isIn, NAMESPACE_MARK } from '../../core/namespace.ts';
import { ownRequesterOf } from '../../core/own-requester.ts';
import { withoutPartition } from '../../core/placement/rules.ts';
import { BROADCAST, routingKey, sourceMailbox, parseMailbox } from '../../core/mailbox-name.ts';
import { HubError } from '../../std/errors.ts';
import { membershipAdvice, NAMESPACE_ACTIONS } from './platform.ts';
import type { Grant, Policy, Rule } from './policy.ts';
import type { Principal } from './principal.ts';

/** Administrative actions that agents may use if there is no policy, in which case they can reach all agents anyway. */
const AGENT_ACTIONS: ReadonlySet<string> = new Set(['metrics', 'listAgents']);

const GROUP_OVERAGE =
  'the provider has left the groups out of the token, because the user has too many; use roles, or only the groups of the application (jwt.groupsClaim)';

/** Size of each cache. A full cache is cleared. */
const CACHE_SIZE = 65_536;

/** An action, in the terms of a policy. */
export type Action =
  | { readonly verb: Exclude<Grant, 'publish'>; readonly resource: string }
  | {
      readonly verb: 'publish';
      readonly resource: string;
      readonly type: string;
      readonly requester: string;
    };

/** Whether an action is allowed, and why. */
export interface AccessDecision {
  readonly allowed: boolean;
  /** Number of the rule that allows it; 0 if none does, or none is needed. */
  readonly rule: number;
  /** The reason, human-readable. */
  readonly why: string;
}

/** Permissions that don't depend on rules. */
type BlanketGrant = 'everything' | 'all but administration' | undefined;

/**
 * The permissions of one principal.
 *
 * A principal that may act as an agent also owns the agent's mailboxes: `planner`, `reply:planner`, and the dead
 * letters of both. A principal that may work on a capability may also read it. Rule lookups are cached.
 */
export class Permissions {
  /** Name of the principal. */
  readonly who: string;
  /** Whether rules apply, so that each task must be checked with {@link mayPublish}. */
  readonly limited: boolean;
  /** The unqualified requester that `be: ['#caller']` gives the principal, or ''. It has results, but receives no tasks. */
  readonly ownRequester: string;
  private readonly ownRequesterRule: Rule | undefined;
  /** Why rules may be missing, for refusals. */
  private readonly tokenProblem: string | undefined;
  /** The only namespace in which these permissions apply. */
  private readonly namespace: string;
  private readonly blanket: BlanketGrant;
  private readonly source: string;
  private readonly rules: readonly Rule[];
  private readonly agents = new Map<string, Rule | undefined>();
  private readonly mailboxes = new Map<string, readonly Rule[]>();
  private lastMailbox = '';
  private lastType = '';
  private lastRequester = '';

  private constructor(
    who: string,
    namespace: string,
    blanket: BlanketGrant,
    source: string,
    rules: readonly Rule[],
    tokenProblem?: string,
  ) {
    this.who = who;
    this.namespace = namespace;
    this.blanket = blanket;
    this.limited = blanket === undefined;
    this.source = source;
    this.rules = rules;
    this.tokenProblem = tokenProblem;
    this.ownRequesterRule = rules.find(({ grantsOwnRequester }) => grantsOwnRequester);
    this.ownRequester = this.ownRequesterRule ? ownRequesterOf(who) : '';
  }

  /**
   * The permissions of a principal under a policy. Without a policy, agents may do everything except administration.
   * With a policy, an admin token still allows everything.
   *
   * @param namespace the only namespace in which the permissions apply. Rules use unqualified names.
   */
  static of(principal: Principal, policy: Policy | undefined, namespace = principal.namespace): Permissions {
    const { name, role, source } = principal;
    if (policy === undefined) {
      const blanket = role === 'admin' ? 'everything' : 'all but administration';
      return new Permissions(name, namespace, blanket, '', []);
    }
    if (role === 'admin' && source === 'token')
      return new Permissions(name, namespace, 'everything', policy.source, []);
    const problem = principal.unknownGroups === 'overage' ? GROUP_OVERAGE : undefined;
    return new Permissions(name, namespace, undefined, policy.source, policy.rulesFor(principal), problem);
  }

  /** Like {@link of}, for a principal whose tenant is unknown for the reason `why`. See `Policy.rulesWithoutTenant`. */
  static ofUnknownTenant(
    principal: Principal,
    policy: Policy | undefined,
    namespace: string,
    why: string,
  ): Permissions {
    const { name, unknownGroups } = principal;
    const rules = policy?.rulesWithoutTenant(principal) ?? [];
    const problem = [
      why,
      ...(unknownGroups === 'overage' ? [GROUP_OVERAGE] : []),
      membershipAdvice(name),
    ].join('; ');
    return new Permissions(name, namespace, undefined, policy?.source ?? '', rules, problem);
  }

  /** Whether the broker has a policy, even one that does not limit this principal. */
  get hasPolicy(): boolean {
    return this.limited || this.source !== '';
  }

  /** Whether no action is allowed, because no rule applies. */
  get isEmpty(): boolean {
    return this.limited && this.rules.length === 0;
  }

  /** Decides whether an action is allowed. Its names are qualified with their namespace. */
  decide(qualifiedAction: Action): AccessDecision {
    const action = this.unqualifyAction(qualifiedAction);
    if (action === undefined) return { allowed: false, rule: 0, why: 'it is in another namespace' };
    if (action.verb === 'admin' && !this.mayAdminister(action.resource)) {
      return {
        allowed: false,
        rule: 0,
        why: 'it affects all namespaces, so it requires a principal of the default namespace',
      };
    }
    if (this.blanket === 'everything')
      return { allowed: true, rule: 0, why: `${this.who} is an administrator` };
    if (this.blanket !== undefined) {
      if (action.verb === 'admin' && !AGENT_ACTIONS.has(action.resource))
        return { allowed: false, rule: 0, why: 'only an administrator may; use a token of auth.adminTokens' };
      return { allowed: true, rule: 0, why: 'without a policy, agents may do this' };
    }
    if (action.verb === 'publish' && action.requester !== '' && !this.actAsRule(action.requester)) {
      return this.denied(
        'be',
        `it names ${action.requester} as the requester, which no rule lets ${this.who} be`,
      );
    }
    const rule = this.ruleFor(action);
    return rule
      ? { allowed: true, rule: rule.number, why: `${rule.label} of ${this.source}` }
      : this.denied(grantFor(action));
  }

  /** The `permission` error, which names the field and the rules, or `undefined` if the action is allowed. */
  refusal(action: Action, field: string): HubError | undefined {
    if (this.unbounded) return undefined;
    const { allowed, why } = this.decide(action);
    return allowed
      ? undefined
      : new HubError(
          'permission',
          `${this.who} may not ${describeAction(this.unqualifyAction(action) ?? action)}: ${why}`,
          {
            field,
          },
        );
  }

  /** Whether an action is allowed. */
  may(action: Action): boolean {
    return this.unbounded || this.decide(action).allowed;
  }

  /**
   * Whether the principal may publish a task. This is the fast path for {@link limited} permissions: consecutive tasks
   * are usually alike, so the last allowed combination is cached.
   */
  mayPublish(mailbox: string, type: string, requester: string): boolean {
    if (mailbox === this.lastMailbox && type === this.lastType && requester === this.lastRequester)
      return true;
    const resource = this.unqualify(mailbox);
    const by = this.unqualify(requester);
    if (resource === undefined || by === undefined) return false;
    if (by !== '' && !this.actAsRule(by)) return false;
    if (!this.publishRule(resource, type)) return false;
    this.lastMailbox = mailbox;
    this.lastType = type;
    this.lastRequester = requester;
    return true;
  }

  /** Whether the principal may publish tasks of at least one type to a mailbox. */
  mayPublishTo(mailbox: string): boolean {
    const name = this.unqualify(mailbox);
    return name !== undefined && (!this.limited || this.publishRules(name).length > 0);
  }

  /** Whether the principal owns a mailbox: that of an agent that it may act as, or a capability that it may work on. */
  owns(mailbox: string): boolean {
    const name = this.unqualify(mailbox);
    return name !== undefined && (!this.limited || this.ownerRule(name) !== undefined);
  }

  /** Whether a rule grants `manage` on a mailbox. Acting as its agent is not sufficient. */
  hasManageRule(mailbox: string): boolean {
    const name = this.unqualify(mailbox);
    return name !== undefined && this.manageRule(name) !== undefined;
  }

  /** The globs of the unqualified mailboxes for which {@link hasManageRule} is true. */
  get managedGlobs(): string[] {
    return this.rules.flatMap(({ grants }) => grants.manage.texts);
  }

  /** Whether the report of an allowed verb may include what concerns all namespaces. */
  get seesAllNamespaces(): boolean {
    return this.namespace === DEFAULT_NAMESPACE;
  }

  /** Whether the principal may do everything, in all namespaces. */
  private get unbounded(): boolean {
    return this.blanket === 'everything' && this.namespace === DEFAULT_NAMESPACE;
  }

  /** Whether an administrative action is possible in the principal's namespace. */
  private mayAdminister(verb: string): boolean {
    return this.namespace === DEFAULT_NAMESPACE || NAMESPACE_ACTIONS.has(verb);
  }

  /** The name without its namespace, as in rules; `undefined` if it is in another namespace. */
  private unqualify(name: string): string | undefined {
    if (name === '' || name === BROADCAST) return name;
    if (this.namespace === DEFAULT_NAMESPACE) return name.includes(NAMESPACE_MARK) ? undefined : name;
    return isIn(this.namespace, name) ? bareName(name) : undefined;
  }

  /** The action with names as in rules; `undefined` if it concerns another namespace. */
  private unqualifyAction(action: Action): Action | undefined {
    if (action.verb === 'admin') return action;
    const resource = this.unqualify(action.resource);
    if (resource === undefined) return undefined;
    if (action.verb !== 'publish') return { ...action, resource };
    const requester = this.unqualify(action.requester);
    return requester === undefined ? undefined : { ...action, resource, requester };
  }

  private ruleFor(action: Action): Rule | undefined {
    const { resource } = action;
    switch (action.verb) {
      case 'be':
        return this.actAsRule(resource);
      case 'publish':
        return this.publishRule(resource, action.type);
      case 'work':
        return this.ownerRule(resource);
      case 'read':
        return this.ownerRule(resource) ?? this.ruleGranting('read', withoutPartition(resource));
      case 'manage':
        return this.agentOwnerRule(resource) ?? this.manageRule(resource);
      case 'admin':
        return this.ruleGranting('admin', resource);
    }
  }

  /** The rule that makes the principal an owner of a mailbox. A partition counts as its whole capability. */
  private ownerRule(part: string): Rule | undefined {
    const mailbox = withoutPartition(part);
    return (
      this.agentOwnerRule(mailbox) ??
      (mailbox.startsWith('type:') ? this.ruleGranting('work', mailbox) : undefined)
    );
  }

  private manageRule(mailbox: string): Rule | undefined {
    return this.ruleGranting('manage', withoutPartition(sourceMailbox(mailbox)));
  }

  private agentOwnerRule(mailbox: string): Rule | undefined {
    const agent = routingKey(mailbox);
    if (this.isOwnRequester(agent) && parseMailbox(mailbox).kind !== 'reply')
      return this.ruleGranting('be', agent);
    return mailbox !== BROADCAST && parseMailbox(agent).kind === 'agent' ? this.actAsRule(agent) : undefined;
  }

  private isOwnRequester(agent: string): boolean {
    return agent !== '' && agent === this.ownRequester;
  }

  private actAsRule(agent: string): Rule | undefined {
    if (this.isOwnRequester(agent)) return this.ownRequesterRule;
    const known = this.agents.get(agent);
    if (known !== undefined) return known;
    const rule = this.ruleGranting('be', agent);
    if (rule) cachePut(this.agents, agent, rule);
    return rule;
  }

  private publishRule(mailbox: string, type: string): Rule | undefined {
    for (const rule of this.publishRules(mailbox))
      if (rule.types.all || rule.types.matches(type)) return rule;
    return undefined;
  }

  /** The rules that allow publishing to a mailbox, if the task type matches. */
  private publishRules(mailbox: string): readonly Rule[] {
    const known = this.mailboxes.get(mailbox);
    if (known !== undefined) return known;
    const publishRules = this.rules.filter(({ grants }) => grants.publish.matches(mailbox));
    cachePut(this.mailboxes, mailbox, publishRules);
    return publishRules;
  }

  private ruleGranting(grant: Grant, text: string): Rule | undefined {
    return this.rules.find(({ grants }) => grants[grant].matches(text));
  }

  private denied(grant: Grant, why?: string): AccessDecision {
    const { rules, who } = this;
    // Remote callers read this message, so it omits the path of the policy file.
    const labels = rules.slice(0, 5).map(({ number }) => number);
    const numbers = `${labels.join(', ')}${rules.length > labels.length ? ', …' : ''}`;
    const naming = rules.length === 1 ? `rule ${numbers} names` : `rules ${numbers} name`;
    const named =
      rules.length === 0
        ? `no rule of the policy names ${who}; add one that grants "${grant}"`
        : `no rule of the policy grants "${grant}" for it; ${naming} ${who}`;
    const own = this.ownRequester && `its own requester is ${this.ownRequester}`;
    const which = [named, own, this.tokenProblem].filter(Boolean).join('; ');
    return { allowed: false, rule: 0, why: why === undefined ? which : `${why} (${which})` };
  }
}

function cachePut<V>(map: Map<string, V>, key: string, value: V): void {
  if (map.size >= CACHE_SIZE) map.clear();
  map.set(key, value);
}

/** The grant that would allow an action. `work` matches only capabilities. */
function grantFor({ verb, resource }: Action): Grant {
  return verb === 'work' && parseMailbox(routingKey(resource)).kind === 'agent' ? 'be' : verb;
}

function describeAction(action: Action): string {
  const { resource } = action;
  switch (action.verb) {
    case 'be':
      return `be the agent ${resource}`;
    case 'publish':
      if (resource === BROADCAST) return 'publish to all agents (publish: ["*"] would allow it)';
      return `publish ${action.type === '' ? 'tasks without a type' : `tasks of type ${action.type}`} to ${resource}`;
    case 'work':
      return `work on ${resource}`;
    case 'read':
      return resource === BROADCAST
        ? 'read all mailboxes; name a mailbox, or a requester that it may act as'
        : `read ${resource}`;
    case 'manage':
      return `answer, wake, cancel, replay or purge tasks in ${resource}`;
    case 'admin':
      return `administer (${resource})`;
  }
}
