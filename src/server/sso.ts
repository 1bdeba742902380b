import type { Config } from '../config/schema.ts';
import { isProviderUrl } from '../config/sections/sso.ts';
import type { SsoSettings } from '../frontend/console/pages.ts';
import type { ProtectedResource } from '../frontend/mcp/http/protected-resource.ts';

/** How the console signs in, or `undefined` if it only asks for a token. */
export function consoleSsoOf({ sso, jwt: { issuer, audience } }: Config): SsoSettings | undefined {
  const { clientId, scopes, parameters, token, providerOrigins } = sso;
  if (clientId === undefined || issuer === undefined) return undefined;
  const origins = [new URL(issuer).origin, ...providerOrigins];
  return { issuer, clientId, scopes, parameters, token, audience, origins };
}

/** `/mcp` as an OAuth resource, or `undefined` if its clients can't sign in by themselves. */
export function mcpResourceOf({ sso, jwt, http }: Config): ProtectedResource | undefined {
  const { issuer } = jwt;
  const { publicUrl } = http;
  if (publicUrl === undefined || issuer === undefined || !isProviderUrl(issuer)) return undefined;
  return { publicUrl, issuer: sso.mcpAuthorizationServer ?? issuer, scopes: sso.mcpScopes };
}
