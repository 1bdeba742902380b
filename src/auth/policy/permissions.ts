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

/** What agents may ask an administrator's services for if there is no policy. They may work with all agents anyway. */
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
  /** The reason, for people. */
  readonly why: string;
}

/** Rights that don't depend on rules. */
type Blanket = 'everything' | 'all but administration' | undefined;

/**
 * The rights of one principal.
 *
 * Whoever may be an agent also owns its mailboxes: `planner`, `reply:planner`, and the dead letters of both. Whoever
 * works on a capability may also read it. Answers are cached, so asking again is cheap.
 */
export class Permissions {
  /** Name of the principal. */
  readonly who: string;
  /** Whether rules apply, so that each task must be checked with {@link publishes}. */
  readonly limited: boolean;
  /** The only namespace in which it has these rights. */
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
   * The rights of a principal under a policy. Without a policy, agents may do everything except administer. With one,
   * an administrator's token still allows everything.
   *
   * @param namespace the only one in which the rights apply. Rules use names without their namespace.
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

  /** Decides whether an action is allowed. Names are those used inside the cluster. */
  judge(named: Action): AccessDecision {
    const act = this.inside(named);
    if (act === undefined) return { allowed: false, rule: 0, why: 'it is in another namespace' };
    if (act.verb === 'admin' && !this.administers(act.resource)) {
      return {
        allowed: false,
        rule: 0,
        why: 'it concerns all namespaces: only who is in the default one may',
      };
    }
    if (this.blanket === 'everything')
      return { allowed: true, rule: 0, why: `${this.who} is an administrator` };
    if (this.blanket !== undefined) {
      return act.verb === 'admin' && !OPEN_ACTS.has(act.resource)
        ? { allowed: false, rule: 0, why: 'only an administrator may' }
        : { allowed: true, rule: 0, why: 'there is no policy, so agents may' };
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
   * Whether it may publish a task. This is the fast path for rights that are {@link limited}: tasks come in runs, so
   * the last permitted combination is remembered.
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

  /** Whether it may publish tasks of at least one type to a mailbox. */
  reaches(mailbox: string): boolean {
    const name = this.ownName(mailbox);
    return name !== undefined && (!this.limited || this.fitting(name).length > 0);
  }

  /** Whether a mailbox is its own: that of an agent that it may be, or a capability that it may work on. */
  owns(mailbox: string): boolean {
    const name = this.ownName(mailbox);
    return name !== undefined && (!this.limited || this.ownRule(name) !== undefined);
  }

  /** Whether it may do everything, in all namespaces. */
  private get unbounded(): boolean {
    return this.blanket === 'everything' && this.namespace === DEFAULT_NAMESPACE;
  }

  /** Whether an administrative action is possible in its namespace. */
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

  /** The rule that makes a mailbox its own. A part of a split capability counts as the whole. */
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

  /** Rules that allow it to publish to a mailbox, if the task type matches. */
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
    // Remote callers read this, so it does not say where the file is.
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

/** The mailbox without the suffix of a split capability, such as `~0`. */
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
      return to === BROADCAST ? 'read all mailboxes; name one, or a requester that it may be' : `read ${to}`;
    case 'manage':
      return `cancel, replay or purge what is in ${to}`;
    case 'admin':
      return `administer (${to})`;
  }
}
