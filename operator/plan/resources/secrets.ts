import type { BrokerCluster } from '../../api/brokercluster.ts';
import { AGENT_TOKEN_KEY, INTERNAL_KEYS, nameOf, ROTATE_NATS, usesAgentToken } from '../context.ts';
import type { NatsSecretData } from '../nats/keys.ts';
import { NATS_KEYS } from '../nats/keys.ts';
import { hasRoutes } from '../nats/routes.ts';
import { tokenSecret } from '../tokens/owners.ts';
import { child } from './child.ts';
import type { Child, ChildName } from './child.ts';

/** Generators of secrets. */
export interface SecretSources {
  /** A new random token. */
  readonly token: () => string;
  /** The seed of a new NATS user. */
  readonly natsSeed: () => string;
  /** The route passwords for the existing seeds, which are the same in each call. */
  readonly routePasswords: () => NatsSecretData;
}

/** Secrets that the operator creates once and does not change, except to rotate the credentials of NATS. */
export function generatedSecrets(
  cluster: BrokerCluster,
  { token, natsSeed, routePasswords }: SecretSources,
): readonly Child[] {
  const { nats } = cluster.spec;
  const secret = (name: string, stringData: NatsSecretData, identity: Partial<ChildName> = {}): Child =>
    child(
      cluster,
      { apiVersion: 'v1', kind: 'Secret', name, component: 'broker', ...identity },
      { type: 'Opaque', stringData },
    );
  return [
    secret(nameOf.internalSecret(cluster), { [INTERNAL_KEYS.adminToken]: token() }),
    ...(nats.managed === undefined
      ? []
      : [
          natsCredentials(cluster, {
            [NATS_KEYS.seed]: natsSeed(),
            [NATS_KEYS.rotation]: cluster.metadata.annotations[ROTATE_NATS] ?? '',
          }),
          secret(nameOf.natsSystem(cluster), { [NATS_KEYS.seed]: natsSeed() }, { component: 'nats' }),
        ]),
    ...(hasRoutes(cluster)
      ? [secret(nameOf.natsRoutes(cluster), routePasswords(), { component: 'nats' })]
      : []),
    ...(usesAgentToken(cluster)
      ? [tokenSecret(cluster, nameOf.agentSecret(cluster), { stringData: { [AGENT_TOKEN_KEY]: token() } })]
      : []),
  ];
}

/** The Secret with the brokers' NATS credential. Uses `data`, because keys removed from `stringData` would remain. */
export function natsCredentials(cluster: BrokerCluster, texts: NatsSecretData): Child {
  const name = nameOf.natsCredentials(cluster);
  const data = Object.fromEntries(
    Object.entries(texts).map(([key, text]) => [key, Buffer.from(text).toString('base64')]),
  );
  const identity = { apiVersion: 'v1', kind: 'Secret', name, component: 'nats' } as const;
  return child(cluster, identity, { type: 'Opaque', data });
}

/** A Secret that the spec refers to, with the keys that it must have. */
export interface SecretReference {
  readonly name: string;
  readonly keys: readonly string[];
  /** The field that refers to it, such as `spec.tls.secretName`. */
  readonly field: string;
}

/** All Secrets that must exist before brokers can start. Brokers notice later changes without a restart. */
export function secretReferences(cluster: BrokerCluster): readonly SecretReference[] {
  const { auth, tls, nats } = cluster.spec;
  const references: SecretReference[] = [];
  const key = (from: { secretName: string; key: string } | undefined, field: string): void => {
    if (from !== undefined)
      references.push({ name: from.secretName, keys: [from.key], field: `${field}.secretName` });
  };
  key(auth.tokens, 'spec.auth.tokens');
  key(auth.adminTokens, 'spec.auth.adminTokens');
  key(auth.policy, 'spec.auth.policy');
  key(auth.namespaces, 'spec.auth.namespaces');
  key(auth.jwt?.jwks, 'spec.auth.jwt.jwks');
  key(auth.jwt?.ca, 'spec.auth.jwt.ca');
  key(cluster.spec.webhookSecrets, 'spec.webhookSecrets');
  if (tls !== undefined) {
    const field = tls.issuerRef === undefined ? 'spec.tls.secretName' : 'spec.tls.issuerRef';
    references.push({ name: nameOf.certificate(cluster), keys: ['tls.crt', 'tls.key'], field });
    key(tls.clientCa, 'spec.tls.clientCa');
  }
  const managed = nats.managed?.tls;
  if (managed !== undefined)
    references.push({
      name: managed.secretName,
      keys: ['tls.crt', 'tls.key', 'ca.crt'],
      field: 'spec.nats.managed.tls.secretName',
    });
  const at = 'spec.nats.external';
  key(nats.external?.credentials, `${at}.credentials`);
  key(nats.external?.nkey, `${at}.nkey`);
  key(nats.external?.token, `${at}.token`);
  key(nats.external?.tls?.ca, `${at}.tls.ca`);
  const pair = (name: string | undefined, keys: readonly string[], field: string): void => {
    if (name !== undefined) references.push({ name, keys, field: `${at}.${field}` });
  };
  pair(nats.external?.userPassword, ['username', 'password'], 'userPassword');
  pair(nats.external?.tls?.certificate, ['tls.crt', 'tls.key'], 'tls.certificate');
  return references;
}
