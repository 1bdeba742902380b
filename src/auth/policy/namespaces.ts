import { z } from 'zod';
import {
  DEFAULT_NAMESPACE,
  DEFAULT_NAMESPACE_NAME,
  isNamespace,
  NAMESPACE_ADVICE,
  namespaceNamed,
} from '../../core/namespace.ts';
import { HubError } from '../../std/errors.ts';
import { PrincipalMatcher } from './policy.ts';
import type { Principal } from './principal.ts';

const MAX_NAMESPACES = 10_000;
const MAX_PATTERNS = 1000;
const MAX_PATTERN = 512;
/** Name of the entry for all namespaces that have none of their own. */
const FALLBACK_ENTRY = '*';

/** A principal or a group, or a pattern that begins with a wildcard. A member that matches nobody would stay in the default namespace. */
const MEMBER = /^(loopback|anonymous|(group|token|jwt|serviceaccount|cert):\S(.*\S)?|[a-z]*[*?](.*\S)?)$/;
const SECOND_MEMBER = /[,;\s](group|token|jwt|serviceaccount|cert):|[\p{Cc}\p{Cf}]/u;

const memberSchema = z
  .string()
  .max(MAX_PATTERN)
  .refine(
    (text) => MEMBER.test(text) && !SECOND_MEMBER.test(text),
    'must be one principal or group, such as token:planner or group:acme',
  );

const numberSchema = z.number('must be a whole number, without quotation marks or a unit');
const limitSchema = numberSchema.int().min(0).max(Number.MAX_SAFE_INTEGER).optional();

const namespaceSchema = z.strictObject({
  name: z
    .string()
    .refine(
      (name) => isNamespace(name) || name === FALLBACK_ENTRY || name === DEFAULT_NAMESPACE_NAME,
      NAMESPACE_ADVICE,
    ),
  who: z.array(memberSchema).max(MAX_PATTERNS).default([]),
  weight: numberSchema.int().min(1).max(1000).default(1),
  limits: z
    .strictObject({
      agents: limitSchema,
      sessions: limitSchema,
      queued: limitSchema,
      queuedBytes: limitSchema,
      tasksPerSecond: limitSchema,
    })
    .default({}),
});

const documentSchema = z.strictObject({ namespaces: z.array(namespaceSchema).max(MAX_NAMESPACES) });

type Entry = z.output<typeof namespaceSchema>;

const membersSchema = z.object({ name: z.string(), who: z.array(z.unknown()) });

/** Limits of a namespace. `Infinity`: unlimited. */
export interface NamespaceLimits {
  readonly agents: number;
  readonly sessions: number;
  /** Tasks, results and dead letters in its mailboxes. */
  readonly queued: number;
  readonly queuedBytes: number;
  readonly tasksPerSecond: number;
}

/** Settings of a namespace. */
export interface NamespaceSettings {
  /** Its share of a busy broker, relative to other namespaces. */
  readonly weight: number;
  readonly limits: NamespaceLimits;
  /** Whether it has any limit. */
  readonly limited: boolean;
}

const UNLIMITED: NamespaceLimits = {
  agents: Infinity,
  sessions: Infinity,
  queued: Infinity,
  queuedBytes: Infinity,
  tasksPerSecond: Infinity,
};
const DEFAULT_SETTINGS: NamespaceSettings = { weight: 1, limits: UNLIMITED, limited: false };

/** Maps principals to namespaces, and namespaces to their settings. */
export class Namespaces {
  /** For a broker without configured namespaces. */
  static readonly none = new Namespaces([]);
  private readonly members: readonly { readonly namespace: string; readonly who: PrincipalMatcher }[];
  private readonly settings: ReadonlyMap<string, NamespaceSettings>;
  /** Cache of {@link assignedTo}, which runs for every call. */
  private readonly cache = new WeakMap<object, string | undefined>();
  /** Whether some group makes its members tenants. */
  private readonly assignsByGroup: boolean;
  private readonly entries: readonly Entry[];
  /** The members that an invalid file no longer has. */
  private readonly withdrawn: PrincipalMatcher;

  private constructor(entries: readonly Entry[], withdrawn: readonly string[] = []) {
    this.entries = entries;
    this.withdrawn = new PrincipalMatcher(withdrawn);
    this.assignsByGroup = entries.some(
      ({ name, who }) => isNamespace(name) && who.some((pattern) => pattern.startsWith('group:')),
    );
    this.members = entries
      .filter(({ who }) => who.length > 0)
      .map(({ name, who }) => ({ namespace: namespaceNamed(name), who: new PrincipalMatcher(who) }));
    this.settings = new Map(
      entries.map(({ name, weight, limits }) => [
        namespaceNamed(name),
        {
          weight,
          limits: { ...UNLIMITED, ...defined(limits) },
          limited: Object.keys(defined(limits)).length > 0,
        },
      ]),
    );
  }

  /**
   * Reads the namespaces from a parsed document.
   *
   * @param source name in error messages
   * @throws HubError `invalid`, listing every error with its path.
   */
  static read(document: unknown, source: string): Namespaces {
    const result = documentSchema.safeParse(document ?? {});
    const problems = result.success
      ? problemsOf(result.data.namespaces)
      : result.error.issues.map(({ path, message }) => `${path.join('.')}: ${message}`);
    if (result.success && problems.length === 0) return new Namespaces(result.data.namespaces);
    throw new HubError('invalid', `${source} is not a valid namespaces file: ${problems.join('; ')}`);
  }

  /**
   * These namespaces while their file is invalid. Members that are missing among its items are withdrawn, because
   * leaving them out would move them to the default namespace.
   */
  remainingIn(items: readonly unknown[]): Namespaces {
    const found = items.flatMap((item) => membersSchema.safeParse(item).data ?? []);
    const kept = new Map(found.map(({ name, who }) => [name, who]));
    const withdrawn = this.entries.flatMap(({ name, who }) =>
      who.filter((one) => !kept.get(name)?.includes(one)),
    );
    return new Namespaces(this.entries, withdrawn);
  }

  /** Whether the file decides the principal's namespace, but is invalid and no longer names it. */
  hasWithdrawn(principal: Principal): boolean {
    return principal.namespace === DEFAULT_NAMESPACE && this.withdrawn.has(principal);
  }

  /** Whether an entry names the principal. */
  has(principal: Principal): boolean {
    return this.assignedTo(principal) !== undefined;
  }

  /** Each member, with the index of its entry and its index there. */
  *patterns(): Generator<{ readonly path: readonly [number, 'who', number]; readonly pattern: string }> {
    for (const [entry, { who }] of this.entries.entries())
      for (const [index, pattern] of who.entries()) yield { path: [entry, 'who', index], pattern };
  }

  /** Whether no namespaces are configured. */
  get empty(): boolean {
    return this.settings.size === 0;
  }

  /** The namespace of a principal: that of the first entry that names it, or else the default one. */
  of(principal: Pick<Principal, 'name' | 'groups'>): string {
    return this.assignedTo(principal) ?? DEFAULT_NAMESPACE;
  }

  /** What a JWT lacks, if the JWT may be that of a tenant and would otherwise get the default namespace. */
  whyTenantIsUnknown(principal: Principal): string | undefined {
    const { source, namespace, missingNamespaceClaim, groups, unknownGroups } = principal;
    if (source !== 'jwt' || namespace !== DEFAULT_NAMESPACE || this.has(principal)) return undefined;
    if (missingNamespaceClaim !== undefined)
      return `the token's claim ${missingNamespaceClaim} is missing or empty (jwt.namespaceClaim)`;
    return this.assignsByGroup && (groups.length === 0 || unknownGroups !== undefined)
      ? `groups decide the namespace, but the token does not list its groups (jwt.groupsClaim: ${unknownGroups ?? 'empty'})`
      : undefined;
  }

  private assignedTo(principal: Pick<Principal, 'name' | 'groups'>): string | undefined {
    if (this.members.length === 0) return undefined;
    if (!this.cache.has(principal))
      this.cache.set(principal, this.members.find(({ who }) => who.has(principal))?.namespace);
    return this.cache.get(principal);
  }

  /** The settings of a namespace, or those for all without an entry. */
  settingsOf(namespace: string): NamespaceSettings {
    const own = this.settings.get(namespace);
    if (own) return own;
    // The entry `*` is for tenants, and applies neither to the default namespace nor to that of webhooks.
    return (isNamespace(namespace) ? this.settings.get(FALLBACK_ENTRY) : undefined) ?? DEFAULT_SETTINGS;
  }
}

function problemsOf(entries: readonly Entry[]): string[] {
  const seen = new Set<string>();
  return entries.flatMap(({ name, who }) => {
    if (seen.has(name)) return [`${name} is listed twice`];
    seen.add(name);
    return name === FALLBACK_ENTRY && who.length > 0 ? ['the entry * cannot have members (who)'] : [];
  });
}

function defined<T extends object>(limits: T): Partial<NamespaceLimits> {
  return Object.fromEntries(Object.entries(limits).filter(([, value]) => value !== undefined));
}
