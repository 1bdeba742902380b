import { join } from 'node:path';
import type { KubeCluster } from './cluster.ts';

const TOOLS = join(import.meta.dirname, '../../../.tools');
/** The port of Traefik's only entry point, on the loopback address of the cluster's network. */
export const TRAEFIK_PORT = 8443;

const CLASSES = `
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: { name: traefik }
spec: { controllerName: traefik.io/gateway-controller }
---
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata: { name: traefik }
spec: { controller: traefik.io/ingress-controller }
`;

/**
 * Installs the Gateway API, and runs Traefik as the controller of the GatewayClass and the IngressClass `traefik`, until
 * the cluster stops. Both come from tools/servers.mk. Resolves with a local port that leads to Traefik.
 */
export async function startTraefik(cluster: KubeCluster): Promise<number> {
  await cluster.kubectl('apply', '--server-side', '--filename', join(TOOLS, 'gateway-api'));
  await cluster.kubectl('wait', 'crd', '--all', '--for=condition=Established', '--timeout=120s');
  await cluster.apply(CLASSES);
  const traefik = cluster.spawn(join(TOOLS, 'bin/traefik'), [
    '--global.checkNewVersion=false',
    '--global.sendAnonymousUsage=false',
    `--entryPoints.public.address=127.0.0.1:${TRAEFIK_PORT}`,
    '--entryPoints.public.http.tls=true',
    '--entryPoints.public.transport.respondingTimeouts.readTimeout=0',
    '--providers.kubernetesGateway=true',
    '--providers.kubernetesIngress=true',
  ]);
  let output = '';
  for (const stream of [traefik.stdout, traefik.stderr]) stream?.on('data', (chunk) => (output += chunk));
  await cluster
    .kubectl('wait', 'gatewayclass/traefik', '--for=condition=Accepted', '--timeout=120s')
    .catch((cause) => {
      throw new Error(`Traefik did not start: ${output}`, { cause });
    });
  return cluster.reach('127.0.0.1', TRAEFIK_PORT);
}
