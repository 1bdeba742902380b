import type { KubeObject } from '../../../operator/api/object.ts';

interface Selector {
  readonly matchLabels?: Readonly<Record<string, string>>;
}

interface Rule {
  readonly to?: readonly { readonly podSelector?: Selector }[];
  readonly from?: readonly { readonly podSelector?: Selector }[];
  readonly ports?: readonly { readonly protocol: string; readonly port: number; readonly endPort?: number }[];
}

/** A NetworkPolicy for both directions that selects by labels. */
export type Policy = KubeObject<{
  readonly podSelector: Selector;
  readonly egress: readonly Rule[];
  readonly ingress?: readonly Rule[];
}>;

/** The fields of a pod that policies depend on. */
export type PolicedPod = KubeObject<unknown, { readonly podIP?: string }>;

/**
 * The input of `nft -f`, for every node, that enforces the policies of a namespace for the pods that exist now. Later
 * pods are not restricted.
 */
export function policyTable(policies: readonly Policy[], pods: readonly PolicedPod[]): string {
  const out = policies.flatMap(({ spec }) =>
    selected(pods, spec!.podSelector).flatMap((pod) => [
      ...spec!.egress.map(
        ({ to, ports }) => `ip saddr ${pod} ${peers('daddr', to, pods)}${range(ports)} return`,
      ),
      `ip saddr ${pod} reject`,
    ]),
  );
  const into = policies.flatMap(({ spec }) =>
    selected(pods, spec!.podSelector).flatMap((pod) => [
      ...(spec!.ingress ?? []).map(
        ({ from, ports }) => `ip daddr ${pod} ${peers('saddr', from, pods)}${range(ports)} return`,
      ),
      `ip daddr ${pod} reject`,
    ]),
  );
  const known = 'ct state established,related return';
  return `table inet policies {
  chain out { ${[known, ...out].join('; ')}; }
  chain into { ${[known, ...into].join('; ')}; }
  chain forward { type filter hook forward priority 0; jump out; jump into; }
  # Traffic from a pod to its own node is not forwarded.
  chain input { type filter hook input priority 0; jump out; }
}
`;
}

function peers(end: 'saddr' | 'daddr', among: Rule['to'], pods: readonly PolicedPod[]): string {
  if (among === undefined) return '';
  return `ip ${end} { ${among.flatMap(({ podSelector }) => selected(pods, podSelector)).join()} } `;
}

/** Matches ports of one protocol or of both. Without ports everything matches. */
function range(ports: Rule['ports']): string {
  if (ports === undefined) return '';
  const protocols = new Set(ports.map(({ protocol }) => protocol.toLowerCase()));
  const numbers = new Set(ports.map(({ port, endPort = port }) => `${port}-${endPort}`));
  return `meta l4proto { ${[...protocols].join()} } th dport { ${[...numbers].join()} }`;
}

function selected(pods: readonly PolicedPod[], { matchLabels = {} }: Selector = {}): string[] {
  return pods
    .filter(({ metadata }) =>
      Object.entries(matchLabels).every(([name, value]) => metadata.labels?.[name] === value),
    )
    .flatMap(({ status }) => (status?.podIP === undefined ? [] : [status.podIP]));
}
