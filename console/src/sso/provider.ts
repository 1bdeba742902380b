/** The requests to the OpenID provider. The console is a public client, which proves its requests with PKCE. */
import * as oauth from 'oauth4webapi';
import { renewalScope, signInScope, signOutParameters } from './dialects.ts';
import { explained, SsoError } from './errors.ts';

const TIMEOUT_MS = 10_000;

/** The lifetime of an access token whose provider states none. */
const DEFAULT_LIFETIME_S = 60;

/** The broker's `sso` configuration. */
export interface SsoSettings {
  readonly issuer: string;
  readonly clientId: string;
  readonly scopes: readonly string[];
  readonly parameters: string;
  readonly token: 'access' | 'id';
  /** The audiences that the broker accepts. */
  readonly audience: readonly string[];
  /** The origins that the Content Security Policy allows. */
  readonly origins: readonly string[];
}

/** A provider with its endpoints. */
export interface Provider extends SsoSettings {
  readonly metadata: oauth.AuthorizationServer;
}

/** The random values that tie the provider's response to one authorization request. */
export interface Challenge {
  readonly state: string;
  readonly nonce: string;
  readonly verifier: string;
}

/** What the provider has issued. */
export interface Tokens {
  /** The token for the broker. */
  readonly bearer: string;
  /** When `bearer` was requested, by the browser's clock, which may differ from the provider's. */
  readonly requestedAt: number;
  readonly lifetimeMs: number;
  readonly refreshToken: string | undefined;
  /** The ID token that names the session in a sign-out, unless the broker would accept that token. */
  readonly signOutHint: string | undefined;
  readonly subject: string;
}

/** Reads the endpoints of the provider. @throws SsoError */
export function discover(settings: SsoSettings): Promise<Provider> {
  return explained(async () => {
    const issuer = new URL(settings.issuer);
    const response = await oauth.discoveryRequest(issuer, requestOptions(settings));
    const provider = { ...settings, metadata: await oauth.processDiscoveryResponse(issuer, response) };
    const { origin } = endpointOf(provider, 'token_endpoint');
    if (settings.origins.includes(origin)) return provider;
    throw new SsoError(`The provider issues tokens at ${origin}. Add that origin to sso.providerOrigins.`);
  });
}

/** The URL at which the user signs in, and the values that {@link redeem} needs afterwards. @throws SsoError */
export async function authorizationRequest(
  provider: Provider,
  redirectUri: string,
): Promise<{ readonly url: URL; readonly challenge: Challenge }> {
  const challenge = {
    state: oauth.generateRandomState(),
    nonce: oauth.generateRandomNonce(),
    verifier: oauth.generateRandomCodeVerifier(),
  };
  const url = endpointOf(provider, 'authorization_endpoint', [
    ...new URLSearchParams(provider.parameters),
    ...Object.entries({
      client_id: provider.clientId,
      response_type: 'code',
      redirect_uri: redirectUri,
      scope: signInScope(provider),
      state: challenge.state,
      nonce: challenge.nonce,
      code_challenge: await oauth.calculatePKCECodeChallenge(challenge.verifier),
      code_challenge_method: 'S256',
    }),
  ]);
  return { url, challenge };
}

/** Checks the query with which the provider has sent the user back, and exchanges its code. @throws SsoError */
export function redeem(
  provider: Provider,
  query: URLSearchParams,
  { state, nonce, verifier }: Challenge,
  redirectUri: string,
): Promise<Tokens> {
  return explained(async () => {
    const { metadata } = provider;
    const client = clientOf(provider);
    const requestedAt = Date.now();
    const response = await oauth.authorizationCodeGrantRequest(
      metadata,
      client,
      oauth.None(),
      oauth.validateAuthResponse(metadata, client, query, state),
      redirectUri,
      verifier,
      tokenRequestOptions(provider),
    );
    const issued = await oauth.processAuthorizationCodeResponse(metadata, client, response, {
      expectedNonce: nonce,
    });
    return {
      ...bearerOf(provider, issued),
      requestedAt,
      refreshToken: issued.refresh_token,
      signOutHint: signOutHintOf(provider, issued),
      subject: oauth.getValidatedIdTokenClaims(issued)!.sub,
    };
  });
}

/** Exchanges the refresh token of `old` for new tokens. @throws SsoError */
export function refresh(provider: Provider, old: Tokens): Promise<Tokens> {
  return explained(async () => {
    const { metadata } = provider;
    const client = clientOf(provider);
    const requestedAt = Date.now();
    const renew = async (scope?: string): Promise<oauth.TokenEndpointResponse> => {
      const response = await oauth.refreshTokenGrantRequest(
        metadata,
        client,
        oauth.None(),
        old.refreshToken!,
        tokenRequestOptions(provider, scope),
      );
      return oauth.processRefreshTokenResponse(metadata, client, response);
    };
    const scope = renewalScope(provider);
    const issued = await renew(scope).catch((error: unknown) => {
      // The provider has granted fewer scopes than were requested. Without `scope`, it renews the granted ones.
      if (scope && error instanceof oauth.ResponseBodyError && error.error === 'invalid_scope')
        return renew();
      throw error;
    });
    const subject = oauth.getValidatedIdTokenClaims(issued)?.sub ?? old.subject;
    if (subject !== old.subject) throw new SsoError('The provider has issued a token for another user.');
    return {
      ...bearerOf(provider, issued),
      requestedAt,
      refreshToken: issued.refresh_token ?? old.refreshToken,
      signOutHint: signOutHintOf(provider, issued) ?? old.signOutHint,
      subject,
    };
  });
}

/** Revokes the refresh token, if there is one and the provider supports that (RFC 7009). @throws SsoError */
export function revoke(provider: Provider, { refreshToken }: Tokens): Promise<void> {
  return explained(async () => {
    const { metadata } = provider;
    if (refreshToken === undefined || metadata.revocation_endpoint === undefined) return;
    const response = await oauth.revocationRequest(metadata, clientOf(provider), oauth.None(), refreshToken, {
      ...requestOptions(provider),
      additionalParameters: { token_type_hint: 'refresh_token' },
    });
    await oauth.processRevocationResponse(response);
  });
}

/** The URL that signs the user out at the provider, if the provider has one. @throws SsoError */
export function signOutUrl(
  provider: Provider,
  { signOutHint }: Tokens,
  redirectUri: string,
): URL | undefined {
  if (provider.metadata.end_session_endpoint === undefined) return undefined;
  return endpointOf(provider, 'end_session_endpoint', [
    ['client_id', provider.clientId],
    ...Object.entries(signOutParameters(provider, signOutHint, redirectUri)),
  ]);
}

function bearerOf(
  { token }: Provider,
  issued: oauth.TokenEndpointResponse,
): Pick<Tokens, 'bearer' | 'lifetimeMs'> {
  if (token === 'access')
    return { bearer: issued.access_token, lifetimeMs: 1000 * (issued.expires_in ?? DEFAULT_LIFETIME_S) };
  const claims = oauth.getValidatedIdTokenClaims(issued);
  if (!claims) throw new SsoError('The provider has issued no ID token, but sso.token is id.');
  return { bearer: issued.id_token!, lifetimeMs: 1000 * (claims.exp - claims.iat) };
}

/** The hint is part of a URL, so it stays in the browser's history and the provider's logs. It must not be a credential. */
function signOutHintOf({ audience }: Provider, issued: oauth.TokenEndpointResponse): string | undefined {
  const intended = [oauth.getValidatedIdTokenClaims(issued)?.aud].flat();
  return audience.some((accepted) => intended.includes(accepted)) ? undefined : issued.id_token;
}

function endpointOf(
  { issuer, metadata }: Provider,
  name: 'authorization_endpoint' | 'token_endpoint' | 'end_session_endpoint',
  parameters: readonly (readonly [string, string])[] = [],
): URL {
  const url = URL.parse(metadata[name] ?? '');
  if (!url || !['https:', new URL(issuer).protocol].includes(url.protocol))
    throw new SsoError(`The provider’s metadata has no HTTPS URL as its ${name}.`);
  for (const [key, value] of parameters) url.searchParams.append(key, value);
  return url;
}

function clientOf({ clientId }: Provider): oauth.Client {
  return { client_id: clientId };
}

/** Without its `resource` (RFC 8707), a token request may get a token for another audience. */
function tokenRequestOptions(provider: Provider, scope?: string): oauth.TokenEndpointRequestOptions {
  const additionalParameters = [...new URLSearchParams(provider.parameters)].filter(
    ([name]) => name === 'resource',
  );
  if (scope !== undefined) additionalParameters.push(['scope', scope]);
  return { ...requestOptions(provider), additionalParameters };
}

function requestOptions({ issuer }: SsoSettings) {
  return {
    signal: AbortSignal.timeout(TIMEOUT_MS),
    [oauth.customFetch]: fetchFromProvider,
    // The broker accepts an HTTP issuer only on localhost.
    [oauth.allowInsecureRequests]: new URL(issuer).protocol === 'http:',
  };
}

/** A browser does not tell a page whether the network or CORS has made a request fail. */
async function fetchFromProvider(url: string, init: object): Promise<Response> {
  const { origin } = new URL(url);
  const response = await fetch(url, init).catch(() => {
    const message = `The provider at ${origin} can’t be reached, or does not allow requests from ${location.origin} (CORS).`;
    throw new SsoError(message, { isTemporary: true });
  });
  if (response.status < 500 && response.status !== 429) return response;
  const message = `The provider at ${origin} has answered with status ${response.status}.`;
  throw new SsoError(message, { isTemporary: true });
}
