/** Where OpenID providers differ. */

/** What decides the parameters for a provider. */
interface Dialect {
  readonly issuer: string;
  readonly scopes: readonly string[];
  readonly metadata: { readonly scopes_supported?: readonly string[] };
}

/** Providers list these scopes if they support them, unlike the scopes of an API. */
const DEFAULT_SCOPES = ['profile', 'email', 'offline_access'];

const COGNITO_HOST = /^([\w-]+-)?cognito-idp(-fips)?\./;
const ENTRA_HOST = /\.(microsoftonline\.(com|us|cn)|ciamlogin\.com)$/;

/** The `scope` of a sign-in. Cognito refuses the whole request because of one scope that it does not know. */
export function signInScope({ scopes, metadata: { scopes_supported: supported } }: Dialect): string {
  const known = scopes.filter(
    (scope) => !DEFAULT_SCOPES.includes(scope) || supported?.includes(scope) !== false,
  );
  return [...new Set(['openid', ...known])].join(' ');
}

/**
 * The `scope` of a renewal, if one is needed. A refresh token of Entra ID is valid for all APIs, so only a scope such as
 * `api://<id>/use` selects the audience.
 */
export function renewalScope(dialect: Dialect): string | undefined {
  const namesApi = dialect.scopes.some((scope) => scope.includes('/'));
  return namesApi || ENTRA_HOST.test(new URL(dialect.issuer).hostname) ? signInScope(dialect) : undefined;
}

/** The parameters of a sign-out besides `client_id`. Cognito knows neither of the standard ones. */
export function signOutParameters(
  { issuer }: Dialect,
  hint: string | undefined,
  redirectUri: string,
): Record<string, string> {
  if (COGNITO_HOST.test(new URL(issuer).hostname)) return { logout_uri: redirectUri };
  return { ...(hint !== undefined && { id_token_hint: hint }), post_logout_redirect_uri: redirectUri };
}
