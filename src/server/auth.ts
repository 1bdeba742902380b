import { AccessControl } from '../auth/access-control.ts';
import { Audit } from '../auth/audit.ts';
import { checkListenAddress, Authenticator } from '../auth/authenticator.ts';
import type { IssuerOptions } from '../auth/jwt.ts';
import { JwtIssuer } from '../auth/jwt.ts';
import { readNamespaces, readPolicy } from '../auth/policy-file.ts';
import { Namespaces } from '../auth/policy/namespaces.ts';
import type { Role } from '../auth/policy/principal.ts';
import { tenantWarnings } from '../auth/tenant-warnings.ts';
import type { Tokens } from '../auth/tokens.ts';
import { listedTokens, readTokens, usesNamespaces } from '../auth/tokens.ts';
import type { Config } from '../config/schema.ts';
import { WatchedFile } from '../config/watched-file.ts';
import type { ReloadParts } from './file-reloads.ts';
import { countingReloads } from './file-reloads.ts';

/** Where Kubernetes mounts the credentials for its API server. */
const SERVICE_ACCOUNT_DIR = '/var/run/secrets/kubernetes.io/serviceaccount';

type AuthFile = 'tokensFile' | 'adminTokensFile' | 'policyFile' | 'namespacesFile';

/** Authentication and authorization as configured. */
export interface AuthSetup {
  readonly access: AccessControl;
  /** Whether any credentials are configured, for agents or for administrators. */
  readonly hasCredentials: boolean;
  /** The current namespaces. */
  readonly namespaces: () => Namespaces;
  /**
   * Sets the listener for changes of the policy, the tokens or the namespaces, so that sessions can be reauthorized.
   */
  watch(reauthorize: () => void): void;
  /** Stops watching files. */
  close(): void;
}

/**
 * Sets up authentication and authorization. Files are reloaded when they change.
 *
 * @throws HubError `invalid` if a file is invalid, or if a port would accept remote callers without authentication and
 * `insecure` is not set.
 */
export function createAuth(config: Config, parts: ReloadParts): AuthSetup {
  const { clock, logger, metrics } = parts;
  let reauthorize = (): void => {};
  const { auth, jwt, serviceAccounts, insecure } = config;
  const audit = new Audit(logger, metrics, clock, auth.policyFile);
  // The files are closed at once if the setup fails.
  using open = new DisposableStack();
  const watchFile = <T>(name: AuthFile, read: (text: string, path: string, what: string) => T) => {
    const path = auth[name];
    if (path === undefined) return undefined;
    const what = `auth.${name}: the file ${path}`;
    const file = new WatchedFile({
      path,
      what,
      read: (text) => read(text, path, what),
      ...countingReloads(parts, (error) => {
        audit.record({ who: 'broker', peer: '' }, 'reload', `auth.${name}`, error);
        if (error) return;
        if (name === 'policyFile' || name === 'namespacesFile') warnOfTenants();
        reauthorize();
      }),
    });
    open.defer(() => file.close());
    return file;
  };
  const tokensOf = (list: 'tokens' | 'adminTokens', role: Role): (() => readonly Tokens[]) => {
    const listed = listedTokens(auth[list], role);
    const file = watchFile(`${list}File`, (text, _path, what) => readTokens(text, role, what));
    return () => (file ? [listed, file.value] : [listed]);
  };
  const issuerOf = (options: IssuerOptions): JwtIssuer => {
    const issuer = new JwtIssuer(options, countingReloads(parts));
    open.defer(() => issuer.close());
    return issuer;
  };
  const tokens = tokensOf('tokens', 'agent');
  const adminTokens = tokensOf('adminTokens', 'admin');
  const issuers: JwtIssuer[] = [];
  if (jwt.issuer !== undefined) {
    const { issuer, jwks, namespaceClaim: namespaces = false } = jwt;
    issuers.push(issuerOf({ ...jwt, source: 'jwt', section: 'jwt', issuer, jwks: jwks!, namespaces }));
  }
  if (serviceAccounts.issuer !== undefined) {
    issuers.push(
      issuerOf({
        ...serviceAccounts,
        source: 'serviceaccount',
        section: 'serviceAccounts',
        issuer: serviceAccounts.issuer,
        jwks: serviceAccounts.jwks ?? 'https://kubernetes.default.svc/openid/v1/jwks',
        ...(serviceAccounts.jwks === undefined
          ? { caFile: `${SERVICE_ACCOUNT_DIR}/ca.crt`, tokenFile: `${SERVICE_ACCOUNT_DIR}/token` }
          : { caFile: serviceAccounts.caFile }),
        nameClaim: 'sub',
        groupsClaim: 'groups',
        namespaces: serviceAccounts.namespaced,
      }),
    );
  }
  const known = [...tokens(), ...adminTokens()].some(({ size }) => size > 0);
  const acceptsCredentials = known || issuers.length > 0 || auth.certificates !== 'none';
  const isOpen = !acceptsCredentials && !insecure;
  checkListenAddress(config.grpc.host, 'grpc.host', isOpen);
  checkListenAddress(config.http.host, 'http.host', isOpen);
  if (config.http.privatePort !== undefined)
    checkListenAddress(config.http.privateHost, 'http.privateHost', isOpen);
  const policy = watchFile('policyFile', readPolicy);
  const namespaceSettings = watchFile('namespacesFile', readNamespaces);
  const namespaces = (): Namespaces => namespaceSettings?.value ?? Namespaces.none;
  function warnOfTenants(): void {
    for (const warning of tenantWarnings(jwt, policy?.value, namespaces())) logger.warn({}, warning);
  }
  warnOfTenants();
  const hasNamespaceClaims = jwt.namespaceClaim !== undefined || serviceAccounts.namespaced;
  const authenticator = new Authenticator({
    tokens,
    adminTokens,
    issuers,
    certificates: auth.certificates,
    localGroups: auth.localGroups,
    insecure,
    clock,
  });
  const closing = open.move();
  return {
    access: new AccessControl({
      authenticator,
      audit,
      policy: () => policy?.value,
      namespaces,
      requireNamespace: jwt.requireNamespace,
      showNamespaces: () => hasNamespaceClaims || [...tokens(), ...adminTokens()].some(usesNamespaces),
    }),
    // A tokens file that is empty may get tokens later.
    hasCredentials: acceptsCredentials || (auth.tokensFile ?? auth.adminTokensFile) !== undefined,
    namespaces,
    watch: (listener) => {
      reauthorize = listener;
    },
    close: () => closing.dispose(),
  };
}
