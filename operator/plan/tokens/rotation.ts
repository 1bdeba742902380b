import type { BrokerCluster } from '../../api/brokercluster.ts';
import { REVOKE_TOKENS } from '../context.ts';
import { fingerprint } from '../resources/hash.ts';
import type { AcceptedTokens } from './accepted.ts';

/** The time within which kubelets update a mounted Secret, in milliseconds. Their default period is 60 to 90 s. */
const MOUNT_DELAY_MS = 120_000;

/** The observed state of a cluster's generated agent token. */
export interface TokenInput {
  /** Unix ms. */
  readonly now: number;
  readonly cluster: BrokerCluster;
  /** The agents' Secret, if it exists. */
  readonly published:
    | {
        readonly hashes: readonly string[];
        readonly fingerprint: string;
        /** The last revocation before the token was generated: `''` if none, undefined if unknown. */
        readonly revocation?: string | undefined;
      }
    | undefined;
  readonly accepted: AcceptedTokens | undefined;
  /** For each broker, whether it mounts the accepted tokens. Otherwise it has one token in a variable. */
  readonly mounts: readonly boolean[];
  readonly newToken: () => { readonly value: string; readonly hash: string };
}

/** One write: to the brokers' Secret, or to that of the agents. */
export type TokenStep = { readonly accept: AcceptedTokens } | { readonly publish: string };

/** The next write, if any. Each step follows from the two Secrets alone, so another operator can continue. */
export function planTokens(input: TokenInput): TokenStep | undefined {
  const { now, cluster, published, accepted, mounts } = input;
  if (accepted === undefined) return published && { accept: initial(input, published) };
  const { uid, annotations } = cluster.metadata;
  const revocation = annotations[REVOKE_TOKENS] ?? accepted.revocation;
  // A user who has deleted both a cluster and its token expects a new cluster to refuse that token.
  const isLeftOver = accepted.cluster !== uid && published === undefined;
  if (revocation !== accepted.revocation || isLeftOver)
    return { accept: { ...revoked(input, accepted), revocation } };
  if (published?.hashes.some((hash) => accepted.revoked.includes(hash)))
    return { publish: accepted.next.value };
  const updated = followed(input, accepted);
  if (fingerprint(updated) !== fingerprint(accepted)) return { accept: updated };
  const isUsable = mounts.length === 0 || (now >= accepted.next.usableAt && !mounts.includes(false));
  return published === undefined && isUsable ? { publish: accepted.next.value } : undefined;
}

function initial(input: TokenInput, published: NonNullable<TokenInput['published']>): AcceptedTokens {
  const { uid, annotations } = input.cluster.metadata;
  const current = published.hashes.map(withDefaultName);
  const requested = annotations[REVOKE_TOKENS];
  // The annotation was never acted on, or the token is older than the annotation.
  const isPending = input.mounts.includes(false) || (published.revocation ?? requested) !== requested;
  return {
    cluster: uid,
    current,
    former: [],
    next: successor(input, current[0]?.name),
    revoked: [],
    revocation: isPending ? undefined : requested,
    revision: published.fingerprint,
  };
}

function revoked(input: TokenInput, accepted: AcceptedTokens): AcceptedTokens {
  const { current, former, next } = accepted;
  const hashes = [...current, ...former, next].map(({ hash }) => hash);
  return {
    cluster: input.cluster.metadata.uid,
    current: [],
    former: [],
    next: { ...successor(input, next.name), usableAt: 0 },
    revoked: [...new Set([...hashes, ...(input.published?.hashes ?? [])])],
    revision: revisionAfterChange(input, accepted),
  };
}

/** Accepts what the agents' Secret has, and what has left it within the overlap. */
function followed(input: TokenInput, accepted: AcceptedTokens): AcceptedTokens {
  const { now, cluster, published } = input;
  const hashes = published?.hashes ?? [];
  const known = [...accepted.current, ...accepted.former, accepted.next];
  const current = hashes.map((hash) => ({
    hash,
    name: (known.find((each) => each.hash === hash) ?? withDefaultName(hash)).name,
  }));
  const former = [...accepted.former, ...accepted.current.map((each) => ({ ...each, since: now }))].filter(
    ({ hash, since }) => !hashes.includes(hash) && now - since < cluster.spec.auth.tokenOverlapSeconds * 1000,
  );
  const name = current[0]?.name ?? accepted.next.name;
  const isChanged = fingerprint(current) !== fingerprint(accepted.current);
  return {
    ...accepted,
    cluster: cluster.metadata.uid,
    current,
    former,
    next: hashes.includes(accepted.next.hash) ? successor(input, name) : { ...accepted.next, name },
    revision: isChanged ? revisionAfterChange(input, accepted) : accepted.revision,
  };
}

function successor({ now, mounts, newToken }: TokenInput, name: string | undefined): AcceptedTokens['next'] {
  const token = newToken();
  return {
    ...token,
    name: name ?? withDefaultName(token.hash).name,
    usableAt: mounts.includes(true) ? now + MOUNT_DELAY_MS : 0,
  };
}

/** A broker with the token in a variable learns of a change only if it is replaced. */
function revisionAfterChange({ mounts }: TokenInput, { revision }: AcceptedTokens): string {
  return mounts.includes(false) ? 'mounted' : revision;
}

/** The name that brokers give to a token without one. */
function withDefaultName(hash: string): AcceptedTokens['current'][number] {
  return { hash, name: hash.replace('sha256:', '').slice(0, 8) };
}
