import { bareName, DEFAULT_NAMESPACE, isIn, NAMESPACE_MARK } from '../../core/namespace.ts';
import { laneOf } from '../../core/placement/rules.ts';
import { BROADCAST, routingKey, sourceMailbox, parseMailbox } from '../../core/mailbox-name.ts';
import { HubError } from '../../std/errors.ts';
import type { Grant, Policy, Rule } from './policy.ts';
import type { Principal } from './principal.ts';

/** Administrative actions that can be limited to one namespace. */
const OWN_ACTS: ReadonlySet<string> = new Set([
  'listMailboxes',
  'listAgents',
  'replayDeadLetters',
  'purgeMailbox',
  'stats',
  'describeCluster',
]);

/** Administrative actions that agents may use if there is no policy, in which case they can reach all agents anyway. */
const OPEN_ACTS: ReadonlySet<string> = new Set(['metrics', 'listAgents']);

/** Size of each cache. A full cache is cleared. */
const REMEMBERED = 65_536;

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
type Blanket = 'everything' | 'all but administration' | undefined;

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
  /** The only namespace in which these permissions apply. */
  private readonly namespace: string;
  private readonly blanket: Blanket;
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
    blanket: Blanket,
    source: string,
    rules: readonly Rule[],
  ) {
    this.who = who;
    this.namespace = namespace;
    this.blanket = blanket;
    this.limited = blanket === undefined;
    this.source = source;
    this.rules = rules;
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
    return new Permissions(name, namespace, undefined, policy.source, policy.rulesFor(principal));
  }

  /** Decides whether an action is allowed. Its names are qualified with their namespace. */
  judge(named: Action): AccessDecision {
    const act = this.inside(named);
    if (act === undefined) return { allowed: false, rule: 0, why: 'it is in another namespace' };
    if (act.verb === 'admin' && !this.administers(act.resource)) {
      return {
        allowed: false,
        rule: 0,
        why: 'it affects all namespaces, so it requires a principal of the default namespace',
      };
    }
    if (this.blanket === 'everything')
      return { allowed: true, rule: 0, why: `${this.who} is an administrator` };
    if (this.blanket !== undefined) {
      return act.verb === 'admin' && !OPEN_ACTS.has(act.resource)
        ? { allowed: false, rule: 0, why: 'only an administrator may' }
        : { allowed: true, rule: 0, why: 'without a policy, agents may do this' };
    }
    if (act.verb === 'publish' && act.requester !== '' && !this.beRule(act.requester)) {
      return this.denied(`it names ${act.requester} as the requester, which no rule lets ${this.who} be`);
    }
    const rule = this.ruleFor(act);
    return rule
      ? { allowed: true, rule: rule.number, why: `${rule.label} of ${this.source}` }
      : this.denied(undefined);
  }

  /** @throws HubError `permission`, naming the field and the rules, if the action is not allowed. */
  require(act: Action, field: string): void {
    const refusal = this.refusal(act, field);
    if (refusal) throw refusal;
  }

  /** The error of {@link require}, or `undefined` if the action is allowed. */
  refusal(act: Action, field: string): HubError | undefined {
    if (this.unbounded) return undefined;
    const { allowed, why } = this.judge(act);
    return allowed
      ? undefined
      : new HubError('permission', `${this.who} may not ${wordsOf(this.inside(act) ?? act)}: ${why}`, {
          field,
        });
  }

  /** Whether an action is allowed. */
  may(act: Action): boolean {
    return this.unbounded || this.judge(act).allowed;
  }

  /**
   * Whether the principal may publish a task. This is the fast path for {@link limited} permissions: consecutive tasks
   * are usually alike, so the last allowed combination is cached.
   */
  publishes(mailbox: string, type: string, requester: string): boolean {
    if (mailbox === this.lastMailbox && type === this.lastType && requester === this.lastRequester)
      return true;
    const to = this.ownName(mailbox);
    const by = this.ownName(requester);
    if (to === undefined || by === undefined) return false;
    if (by !== '' && !this.beRule(by)) return false;
    if (!this.publishRule(to, type)) return false;
    this.lastMailbox = mailbox;
    this.lastType = type;
    this.lastRequester = requester;
    return true;
  }

  /** Whether the principal may publish tasks of at least one type to a mailbox. */
  reaches(mailbox: string): boolean {
    const name = this.ownName(mailbox);
    return name !== undefined && (!this.limited || this.fitting(name).length > 0);
  }

  /** Whether the principal owns a mailbox: that of an agent that it may act as, or a capability that it may work on. */
  owns(mailbox: string): boolean {
    const name = this.ownName(mailbox);
    return name !== undefined && (!this.limited || this.ownRule(name) !== undefined);
  }

  /** Whether the principal may do everything, in all namespaces. */
  private get unbounded(): boolean {
    return this.blanket === 'everything' && this.namespace === DEFAULT_NAMESPACE;
  }

  /** Whether an administrative action is possible in the principal's namespace. */
  private administers(verb: string): boolean {
    return this.namespace === DEFAULT_NAMESPACE || OWN_ACTS.has(verb);
  }

  /** The name without its namespace, as in rules; `undefined` if it is in another namespace. */
  private ownName(name: string): string | undefined {
    if (name === '' || name === BROADCAST) return name;
    if (this.namespace === DEFAULT_NAMESPACE) return name.includes(NAMESPACE_MARK) ? undefined : name;
    return isIn(this.namespace, name) ? bareName(name) : undefined;
  }

  /** The action with names as in rules; `undefined` if it concerns another namespace. */
  private inside(act: Action): Action | undefined {
    if (act.verb === 'admin') return act;
    const to = this.ownName(act.resource);
    if (to === undefined) return undefined;
    if (act.verb !== 'publish') return { ...act, resource: to };
    const requester = this.ownName(act.requester);
    return requester === undefined ? undefined : { ...act, resource: to, requester };
  }

  private ruleFor(act: Action): Rule | undefined {
    const { resource: to } = act;
    switch (act.verb) {
      case 'be':
        return this.beRule(to);
      case 'publish':
        return this.publishRule(to, act.type);
      case 'work':
        return this.ownRule(to);
      case 'read':
        return this.ownRule(to) ?? this.granting('read', wholeOf(to));
      case 'manage':
        return this.agentsOwn(to) ?? this.granting('manage', wholeOf(sourceMailbox(to)));
      case 'admin':
        return this.granting('admin', to);
    }
  }

  /** The rule that makes the principal an owner of a mailbox. A partition counts as its whole capability. */
  private ownRule(part: string): Rule | undefined {
    const mailbox = wholeOf(part);
    return (
      this.agentsOwn(mailbox) ?? (mailbox.startsWith('type:') ? this.granting('work', mailbox) : undefined)
    );
  }

  private agentsOwn(mailbox: string): Rule | undefined {
    const agent = routingKey(mailbox);
    return mailbox !== BROADCAST && parseMailbox(agent).kind === 'agent' ? this.beRule(agent) : undefined;
  }

  private beRule(agent: string): Rule | undefined {
    const known = this.agents.get(agent);
    if (known !== undefined) return known;
    const rule = this.granting('be', agent);
    if (rule) remember(this.agents, agent, rule);
    return rule;
  }

  private publishRule(mailbox: string, type: string): Rule | undefined {
    for (const rule of this.fitting(mailbox)) if (rule.types.all || rule.types.matches(type)) return rule;
    return undefined;
  }

  /** The rules that allow publishing to a mailbox, if the task type matches. */
  private fitting(mailbox: string): readonly Rule[] {
    const known = this.mailboxes.get(mailbox);
    if (known !== undefined) return known;
    const fitting = this.rules.filter(({ grants }) => grants.publish.matches(mailbox));
    remember(this.mailboxes, mailbox, fitting);
    return fitting;
  }

  private granting(grant: Grant, text: string): Rule | undefined {
    return this.rules.find(({ grants }) => grants[grant].matches(text));
  }

  private denied(why: string | undefined): AccessDecision {
    const { rules, who } = this;
    // Remote callers read this message, so it omits the path of the policy file.
    const labels = rules.slice(0, 5).map(({ number }) => number);
    const numbers = `${labels.join(', ')}${rules.length > labels.length ? ', …' : ''}`;
    const which =
      rules.length === 0
        ? `no rule of the policy names ${who}`
        : `no rule of the policy allows it; rules that name ${who}: ${numbers}`;
    return { allowed: false, rule: 0, why: why === undefined ? which : `${why} (${which})` };
  }
}

function remember<V>(map: Map<string, V>, key: string, value: V): void {
  if (map.size >= REMEMBERED) map.clear();
  map.set(key, value);
}

/** The mailbox without its partition suffix, such as `~0`. */
function wholeOf(mailbox: string): string {
  return laneOf(mailbox)?.base ?? mailbox;
}

function wordsOf(act: Action): string {
  const { resource: to } = act;
  switch (act.verb) {
    case 'be':
      return `be the agent ${to}`;
    case 'publish':
      if (to === BROADCAST) return 'publish to all agents (publish: ["*"] would allow it)';
      return `publish ${act.type === '' ? 'tasks without a type' : `tasks of type ${act.type}`} to ${to}`;
    case 'work':
      return `work on ${to}`;
    case 'read':
      return to === BROADCAST
        ? 'read all mailboxes; name a mailbox, or a requester that it may act as'
        : `read ${to}`;
    case 'manage':
      return `cancel, replay or purge tasks in ${to}`;
    case 'admin':
      return `administer (${to})`;
  }
}
