import type { Config } from '../config/schema.ts';
import { isLoopbackHost } from './authenticator.ts';

/** Warnings about settings that are valid, but may accept more callers than intended. A broker logs them at start. */
export function accessWarnings(config: Config): readonly string[] {
  return [adminTokensWarning(config), jwtWarning(config)].filter((warning) => warning !== undefined);
}

function adminTokensWarning({ auth, grpc, http }: Config): string | undefined {
  if (auth.adminTokens.length > 0 || auth.adminTokensFile !== undefined) return undefined;
  const hosts = {
    'grpc.host': grpc.host,
    'http.host': http.host,
    ...(http.privatePort === undefined ? {} : { 'http.privateHost': http.privateHost }),
  };
  const exposed = Object.entries(hosts).flatMap(([key, host]) => (isLoopbackHost(host) ? [] : key));
  if (exposed.length === 0) return undefined;
  const permissions =
    auth.policyFile === undefined ? 'is an administrator' : 'has the permissions of "loopback"';
  return (
    `the broker listens beyond loopback (${exposed.join(', ')}) without admin tokens: every connection from ` +
    `127.0.0.1 or ::1 ${permissions}, including those of a TCP proxy or sidecar; set auth.adminTokens or auth.adminTokensFile`
  );
}

function jwtWarning({ auth, jwt }: Config): string | undefined {
  const restricted = Object.keys(jwt.requiredClaims).length > 0 || auth.policyFile !== undefined;
  if (jwt.issuer === undefined || restricted) return undefined;
  return (
    'every token of jwt.issuer with the right audience is accepted, and with a public issuer (Google, GitHub Actions) ' +
    'anybody can get one; set jwt.requiredClaims or auth.policyFile'
  );
}
