import { AccessControl } from '../auth/access-control.ts';
import { Audit } from '../auth/audit.ts';
import { Authenticator } from '../auth/authenticator.ts';
import { checkLocalTrust, hasCredentials } from '../auth/configured.ts';
import type { IssuerOptions } from '../auth/jwt.ts';
import { JwtIssuer } from '../auth/jwt.ts';
import { readNamespaces, readPolicy, remainingNamespaces, remainingPolicy } from '../auth/policy-file.ts';
import { Namespaces } from '../auth/policy/namespaces.ts';
import type { Role } from '../auth/policy/principal.ts';
import type { Tokens } from '../auth/tokens.ts';
import { listedTokens, readTokens, remainingTokens, usesNamespaces } from '../auth/tokens.ts';
import type { Config } from '../config/schema.ts';
import type { WatchContext } from '../config/watched-file.ts';
import { WatchedFile } from '../config/watched-file.ts';
import type { ReloadParts } from './file-reloads.ts';
import { countingReloads } from './file-reloads.ts';
import { admittedNamespaces, SERVICE_ACCOUNT_DIR, serviceAccountIssuer } from './service-accounts.ts';

type AuthFile = 'tokensFile' | 'adminTokensFile' | 'policyFile' | 'namespacesFile';

/** Authentication and authorization as configured. */
export interface AuthSetup {
  readonly access: AccessControl;
  /** Whether any credentials are configured, for agents or for administrators. */
  readonly hasCredentials: boolean;
  /** The current namespaces. */
  readonly namespaces: () => Namespaces;
  /**
   * Sets the listener for changes of the policy, the tokens, the keys or the namespaces, so that sessions can be reauthorized.
   */
  watch(reauthorize: () => void): void;
  /** Stops watching files. */
  close(): void;
}

/**
 * Sets up authentication and authorization. Files are reloaded when they change.
 *
 * @param accountDir the folder with the credentials of the pod's service account
 * @throws HubError `invalid` if a file is invalid, or if the settings would admit strangers.
 */
export function createAuth(config: Config, parts: ReloadParts, accountDir = SERVICE_ACCOUNT_DIR): AuthSetup {
  checkLocalTrust(config);
  const kubernetesNamespaces = admittedNamespaces(config, accountDir);
  const { clock, logger, metrics } = parts;
  let reauthorize = (): void => {};
  const { auth, jwt, serviceAccounts, insecure } = config;
  const audit = new Audit(logger, metrics, clock, auth.policyFile);
  // The files are closed at once if the setup fails.
  using open = new DisposableStack();
  const files: { readonly isSettled: boolean }[] = [];
  const reloadsOf = (key: string): WatchContext =>
    countingReloads(parts, (error) => {
      audit.record({ who: 'broker', peer: '' }, 'reload', key, error);
      reauthorize();
    });
  const watchFile = <T>(
    name: AuthFile,
    read: (text: string, path: string, what: string, accepted?: T) => T,
    remaining: (text: string, accepted: T) => T,
  ) => {
    const path = auth[name];
    if (path === undefined) return undefined;
    const what = `auth.${name}: the file ${path}`;
    const file = new WatchedFile<T>({
      path,
      what,
      read: (text, accepted) => read(text, path, what, accepted),
      remaining,
      ...reloadsOf(`auth.${name}`),
    });
    open.defer(() => file.close());
    files.push(file);
    return file;
  };
  const tokensOf = (list: 'tokens' | 'adminTokens', role: Role): (() => readonly Tokens[]) => {
    const listed = listedTokens(auth[list], role);
    const file = watchFile<Tokens>(
      `${list}File`,
      (text, _path, what, accepted) => readTokens(text, role, what, accepted),
      (text, accepted) => remainingTokens(text, role, accepted),
    );
    return () => (file ? [listed, file.value] : [listed]);
  };
  const tokens = tokensOf('tokens', 'agent');
  const adminTokens = tokensOf('adminTokens', 'admin');
  const issuers = [jwtIssuer(config), serviceAccountIssuer(config, accountDir)].flatMap((options) => {
    if (options === undefined) return [];
    const issuer = new JwtIssuer(options, reloadsOf(`${options.section}.jwks`));
    open.defer(() => issuer.close());
    if (issuer.file) files.push(issuer.file);
    return issuer;
  });
  const policy = watchFile('policyFile', readPolicy, remainingPolicy);
  const namespaceSettings = watchFile('namespacesFile', readNamespaces, remainingNamespaces);
  const namespaces = (): Namespaces => namespaceSettings?.value ?? Namespaces.none;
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
      kubernetesNamespaces,
      isSettled: () => files.every(({ isSettled }) => isSettled),
      showNamespaces: () => hasNamespaceClaims || [...tokens(), ...adminTokens()].some(usesNamespaces),
    }),
    hasCredentials: hasCredentials(config),
    namespaces,
    watch: (listener) => {
      reauthorize = listener;
    },
    close: () => closing.dispose(),
  };
}

function jwtIssuer({ jwt }: Config): IssuerOptions | undefined {
  const { issuer, jwks, namespaceClaim: namespaces = false } = jwt;
  if (issuer === undefined) return undefined;
  return { ...jwt, source: 'jwt', section: 'jwt', issuer, jwks: jwks!, namespaces };
}
