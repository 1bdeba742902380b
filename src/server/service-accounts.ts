import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { decodeJwt } from 'jose';
import type { IssuerOptions } from '../auth/jwt.ts';
import { serviceAccountIn } from '../auth/jwt.ts';
import type { Config } from '../config/schema.ts';
import { HubError } from '../std/errors.ts';

/** Where Kubernetes mounts the credentials for its API server. */
export const SERVICE_ACCOUNT_DIR = '/var/run/secrets/kubernetes.io/serviceaccount';

/** The issuer of service account tokens, if one is configured. `dir` has the pod's own credentials. */
export function serviceAccountIssuer({ serviceAccounts }: Config, dir: string): IssuerOptions | undefined {
  const { issuer, jwks, namespaced } = serviceAccounts;
  if (issuer === undefined) return undefined;
  return {
    ...serviceAccounts,
    source: 'serviceaccount',
    section: 'serviceAccounts',
    issuer,
    jwks: jwks ?? 'https://kubernetes.default.svc/openid/v1/jwks',
    ...(jwks === undefined && { caFile: join(dir, 'ca.crt'), tokenFile: join(dir, 'token') }),
    nameClaim: 'sub',
    groupsClaim: 'groups',
    namespaces: namespaced,
  };
}

/**
 * The Kubernetes namespaces whose service accounts are admitted without an entry in the namespaces file: at most the
 * broker's own. `undefined` stands for all, if a policy or a namespace for each restricts them.
 *
 * @throws HubError `invalid` if no service account could be admitted.
 */
export function admittedNamespaces({ serviceAccounts, auth }: Config, dir: string): string[] | undefined {
  const { issuer, namespaced } = serviceAccounts;
  if (issuer === undefined || namespaced || auth.policyFile !== undefined) return undefined;
  const own = ownNamespace(issuer, dir);
  if (own !== undefined) return [own];
  if (auth.namespacesFile !== undefined) return [];
  throw new HubError(
    'invalid',
    `serviceAccounts.issuer would admit the pods of all Kubernetes namespaces, because ${join(dir, 'token')} has no token of ${issuer} that names the broker's own; set auth.policyFile`,
    { field: 'auth.policyFile' },
  );
}

/** Reads the token, because a pod with a projected volume may lack the file `namespace`. */
function ownNamespace(issuer: string, dir: string): string | undefined {
  try {
    const { iss, sub = '' } = decodeJwt(readFileSync(join(dir, 'token'), 'utf8').trim());
    return iss === issuer ? serviceAccountIn(sub)?.namespace : undefined;
  } catch {
    return undefined;
  }
}
