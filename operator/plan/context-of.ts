import { LABEL, nameOf, usesAgentToken } from './context.ts';
import type { Context } from './context.ts';
import { find } from './snapshot.ts';
import type { Snapshot } from './snapshot.ts';
import { areBrokersLabelled } from './in-service.ts';
import { routeKeys } from './nats/routes.ts';
import { spareNodes } from './nats/spread.ts';
import { imageHistory } from './image-history.ts';
import { desiredImages, originalImages, usableImages } from './images.ts';

/** The inputs from which the desired objects are built. */
export function contextOf(snapshot: Snapshot): Context {
  const { cluster, kinds, children, secrets, natsKeys, natsVolumes, issuer } = snapshot;
  const { spec } = cluster;
  const recorded = originalImages(snapshot);
  const history = imageHistory(snapshot, recorded);
  const original = usableImages(snapshot, recorded, history);
  const fingerprintOf = (name: string): string => secrets[name]?.fingerprint ?? '';
  return {
    cluster,
    kinds,
    images: desiredImages(snapshot, original),
    originalImages: original,
    imageHistory: JSON.stringify(history),
    existing: snapshot.children,
    areBrokersLabelled: areBrokersLabelled(snapshot),
    poolsWithCutOffBroker: Object.entries(snapshot.pods)
      .filter(([, pods]) => pods.some(({ isCutOff }) => isCutOff))
      .map(([pool]) => pool),
    hasCutOffServer: snapshot.natsPods.some(({ ready, isCutOff }) => ready && isCutOff),
    inheritedPullSecrets: snapshot.defaultImages.pullSecrets,
    mountsTokens: snapshot.tokensRevision !== undefined,
    hasCa: secrets[nameOf.certificate(cluster)]?.keys.includes('ca.crt'),
    natsKeys,
    routeKeys: routeKeys(snapshot),
    natsCertificate: secrets[spec.nats.managed?.tls?.secretName ?? '']?.fingerprint,
    natsVolumes,
    natsClaimSize: find(children, 'StatefulSet', nameOf.nats(cluster))?.spec?.volumeClaimTemplates?.[0]?.spec
      ?.resources?.requests?.storage,
    issuer,
    hasIstioSidecars: hasIstioSidecars(snapshot),
    spareNodes: spareNodes(snapshot),
    ipv6: snapshot.ipv6,
    openshift: snapshot.openshift,
    // Only Secrets in environment variables. Brokers reload mounted files.
    secrets: {
      [nameOf.internalSecret(cluster)]: fingerprintOf(nameOf.internalSecret(cluster)),
      [nameOf.agentSecret(cluster)]: usesAgentToken(cluster)
        ? (snapshot.tokensRevision ?? fingerprintOf(nameOf.agentSecret(cluster)))
        : '',
    },
  };
}

function hasIstioSidecars({ dependents = [] }: Snapshot): boolean {
  return dependents.some(
    ({ metadata: { labels, annotations = {} } }) =>
      labels?.[LABEL.component] === 'broker' && 'sidecar.istio.io/status' in annotations,
  );
}
