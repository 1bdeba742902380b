import type { Context } from '../context.ts';
import { host, nameOf } from '../context.ts';
import { child } from './child.ts';
import type { Child } from './child.ts';

/** The certificate that cert-manager has to issue, for all DNS names of the brokers. */
export function certificate({ cluster }: Context): Child {
  const { tls } = cluster.spec;
  const identity = {
    apiVersion: 'cert-manager.io/v1',
    kind: 'Certificate',
    name: nameOf.certificate(cluster),
    component: 'broker',
  } as const;
  const clients = nameOf.clients(cluster);
  const { namespace } = cluster.metadata;
  return child(cluster, identity, {
    spec: {
      secretName: nameOf.certificate(cluster),
      issuerRef: tls?.issuerRef,
      commonName: clients,
      dnsNames: [
        ...new Set([
          clients,
          `${clients}.${namespace}`,
          host(cluster, clients),
          `${host(cluster, clients)}.cluster.local`,
          // Each broker has its own DNS name, for session redirects and for the operator's calls.
          `*.${host(cluster, nameOf.brokers(cluster))}`,
          `*.${host(cluster, nameOf.brokers(cluster))}.cluster.local`,
          ...(tls?.dnsNames ?? []),
        ]),
      ],
      usages: ['digital signature', 'key encipherment', 'server auth'],
      privateKey: { algorithm: 'ECDSA', size: 256, rotationPolicy: 'Always' },
    },
  });
}
