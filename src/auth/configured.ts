import type { Config } from '../config/schema.ts';
import { HubError } from '../std/errors.ts';
import { checkListenAddress } from './authenticator.ts';

/** Whether credentials for agents are configured. A token file counts even if it is empty. */
export function hasAgentCredentials({ auth, jwt, serviceAccounts }: Config): boolean {
  const sources = [auth.tokens[0], auth.tokensFile, jwt.issuer, serviceAccounts.issuer];
  return sources.some((source) => source !== undefined) || auth.certificates !== 'none';
}

/** Whether any credentials are configured, for agents or for administrators. */
export function hasCredentials(config: Config): boolean {
  const { adminTokens, adminTokensFile } = config.auth;
  return hasAgentCredentials(config) || adminTokens.length > 0 || adminTokensFile !== undefined;
}

/**
 * Refuses settings that don't fit whether the broker trusts local callers. The schema can't check them, because the
 * operator validates a file without the tokens in the pod's variables.
 *
 * @throws HubError `invalid` with the cure.
 */
export function checkLocalTrust(config: Config): void {
  const { auth, tls, grpc, http, insecure } = config;
  const isOpen = !hasCredentials(config) && !insecure;
  checkListenAddress(grpc.host, 'grpc.host', isOpen);
  checkListenAddress(http.host, 'http.host', isOpen);
  if (http.privatePort !== undefined) checkListenAddress(http.privateHost, 'http.privateHost', isOpen);
  if (isOpen && tls.clientCaFile !== undefined) {
    throw new HubError(
      'invalid',
      'tls.clientCaFile is set, but neither a certificate nor a token would name a caller; set auth.certificates to cn, dns or uri',
      { field: 'auth.certificates' },
    );
  }
  if (!isOpen && auth.localGroups !== undefined) {
    throw new HubError(
      'invalid',
      `auth.localGroups has no effect, because a broker with ${insecure ? 'insecure' : 'credentials'} does not trust local callers; remove it, and list the groups in a line of auth.tokensFile`,
      { field: 'auth.localGroups' },
    );
  }
}
