import { z } from 'zod';
import { Glob } from '../../std/glob.ts';
import { BROADCAST } from '../../core/mailbox-name.ts';
import { HubError } from '../../std/errors.ts';
import { CHOOSE_NAMESPACE_VERB, platformPatterns } from './platform.ts';
import type { Principal } from './principal.ts';

const MAX_RULES = 10_000;
const MAX_PATTERNS = 1000;
const MAX_PATTERN = 512;
const GROUP = 'group:';

const patterns = z.array(z.string().min(1).max(MAX_PATTERN)).max(MAX_PATTERNS);

/** In `be`, stands for the principal's own requester. No agent id can contain `#`. */
const CALLER = '#caller';

const mailboxes = patterns.refine((list) => !list.includes(CALLER), `${CALLER} is allowed only in be`);

const ruleSchema = z.strictObject({
  name: z.string().min(1).max(200).optional(),
  who: patterns.min(1),
  be: patterns.default([]),
  publish: mailboxes.default([]),
  types: patterns.min(1).default(['*']),
  work: mailboxes.default([]),
  read: mailboxes.default([]),
  manage: mailboxes.default([]),
  admin: patterns.default([]),
});

type WrittenRule = z.output<typeof ruleSchema>;

const policySchema = z.strictObject({ rules: z.array(ruleSchema).max(MAX_RULES) });

/** The permissions that a rule can grant. Task types only narrow `publish`. */
export const GRANTS = ['be', 'publish', 'work', 'read', 'manage', 'admin'] as const;

/** One of {@link GRANTS}. */
export type Grant = (typeof GRANTS)[number];

/** A rule with compiled patterns. */
export interface Rule {
  /** Position in the file, from 1. */
  readonly number: number;
  /** Name in messages, such as `rule 3 (planners)`. */
  readonly label: string;
  readonly grants: Readonly<Record<Grant, Patterns>>;
  /** Task types that `publish` applies to. */
  readonly types: Patterns;
  /** Whether each principal may be its own requester. */
  readonly grantsOwnRequester: boolean;
}

/** A list of globs. */
export class Patterns {
  /** Whether one of the globs is `*`, which matches everything. */
  readonly all: boolean;
  /** The globs, as in the file. */
  readonly texts: readonly string[];
  private readonly literals: ReadonlySet<string>;
  private readonly globs: readonly Glob[];

  constructor(texts: readonly string[]) {
    const globs = texts.map((text) => new Glob(text));
    this.texts = texts;
    this.all = texts.includes('*');
    this.literals = new Set(globs.filter(({ literal }) => literal).map(({ pattern }) => pattern));
    this.globs = globs.filter(({ literal }) => !literal);
  }

  /** Whether one of the globs matches. A broadcast reaches every agent, so only `*` itself matches it. */
  matches(text: string): boolean {
    if (this.all || this.literals.has(text)) return true;
    return text !== BROADCAST && this.globs.some((glob) => glob.matches(text));
  }
}

/** A list of principals, and of groups with the prefix `group:`. */
export class PrincipalMatcher {
  private readonly names: Patterns;
  private readonly groups: Patterns;

  constructor(texts: readonly string[]) {
    this.names = new Patterns(texts.filter((text) => !text.startsWith(GROUP)));
    const groups = texts.filter((text) => text.startsWith(GROUP));
    this.groups = new Patterns(groups.map((text) => text.slice(GROUP.length)));
  }

  /** Whether the list names a principal, or one of its groups. */
  has({ name, groups }: Pick<Principal, 'name' | 'groups'>): boolean {
    return this.names.matches(name) || groups.some((group) => this.groups.matches(group));
  }
}

interface CompiledRule {
  readonly rule: Rule;
  readonly who: PrincipalMatcher;
  readonly platform: PrincipalMatcher;
  readonly written: WrittenRule;
}

function compile(written: WrittenRule, index: number): CompiledRule {
  const { name, who, types, ...grants } = written;
  return {
    rule: {
      number: index + 1,
      label: `rule ${index + 1}${name === undefined ? '' : ` (${name})`}`,
      grants: {
        be: new Patterns(grants.be.filter((pattern) => pattern !== CALLER)),
        publish: new Patterns(grants.publish),
        work: new Patterns(grants.work),
        read: new Patterns(grants.read),
        manage: new Patterns(grants.manage),
        admin: new Patterns(grants.admin),
      },
      types: new Patterns(types),
      grantsOwnRequester: grants.be.includes(CALLER),
    },
    who: new PrincipalMatcher(who),
    platform: new PrincipalMatcher(platformPatterns(who, grants.admin)),
    written,
  };
}

/** The authorization rules. Everything that no rule grants is denied. */
export class Policy {
  /** Name in error messages. */
  readonly source: string;
  private readonly rules: readonly CompiledRule[];

  private constructor(source: string, rules: readonly CompiledRule[]) {
    this.source = source;
    this.rules = rules;
  }

  /**
   * Reads a policy from a parsed document.
   *
   * @param source name in error messages
   * @throws HubError `invalid`, listing every error with its path.
   */
  static read(document: unknown, source: string): Policy {
    const result = policySchema.safeParse(document ?? {});
    if (result.success) return new Policy(source, result.data.rules.map(compile));
    const problems = result.error.issues.map(({ path, message }) => `${formatPath(path)}: ${message}`);
    throw new HubError('invalid', `${source} is not a valid policy: ${problems.join('; ')}`, {
      field: formatPath(result.error.issues[0]?.path ?? []),
    });
  }

  /** Each pattern, with its rule's index, its key and its index there. */
  *patterns(): Generator<{ readonly path: readonly [number, string, number]; readonly pattern: string }> {
    for (const [rule, { written }] of this.rules.entries())
      for (const key of ['who', 'types', ...GRANTS] as const)
        for (const [index, pattern] of written[key].entries()) yield { path: [rule, key, index], pattern };
  }

  /** The rules that apply to a principal, in the order of the file. */
  rulesFor(principal: Pick<Principal, 'name' | 'groups'>): readonly Rule[] {
    return this.rules.filter(({ who }) => who.has(principal)).map(({ rule }) => rule);
  }

  /**
   * Like {@link rulesFor}, for a principal whose tenant is unknown: only the rules for the platform apply. An
   * administrator of all namespaces keeps all rules.
   */
  rulesWithoutTenant(principal: Pick<Principal, 'name' | 'groups'>): readonly Rule[] {
    const rules = this.rules.filter(({ platform }) => platform.has(principal)).map(({ rule }) => rule);
    const keepsAll = rules.some(({ grants }) => grants.admin.matches(CHOOSE_NAMESPACE_VERB));
    return keepsAll ? this.rulesFor(principal) : rules;
  }

  /** This policy with only those of its rules that are unchanged among the items of an invalid file. */
  remainingIn(items: readonly unknown[]): Policy {
    const texts = new Set(items.map((item) => JSON.stringify(ruleSchema.safeParse(item).data)));
    return new Policy(
      this.source,
      this.rules.filter(({ written }) => texts.has(JSON.stringify(written))),
    );
  }
}

/** Formats a path, such as `rules[2].publish[0]`. */
function formatPath(path: readonly PropertyKey[]): string {
  const text = path
    .map((part) => (typeof part === 'number' ? `[${part}]` : `.${String(part)}`))
    .join('')
    .replace(/^\./, '');
  return text === '' ? 'it' : text;
}
