import type { z } from 'zod';
import type { Kind } from '../kinds.ts';
import { itemsOf, oneOf, text } from '../kinds.ts';
import { origins } from '../origins.ts';
import { key, optional, section } from './builders.ts';
import type { jwtSection } from './jwt.ts';

/** The configuration keys `sso.*`. */
export function ssoSection() {
  return section('Single sign-on at the OpenID provider `jwt.issuer`, for the console and for MCP clients.', {
    clientId: optional(
      text,
      'Id of the console at the provider, as a public client. Without it the console only asks for a token.',
    ),
    scopes: key(
      scopes,
      'profile, email, offline_access',
      'Scopes that the console requests in addition to `openid`.',
    ),
    parameters: key(
      authorizationParameters,
      '',
      "More parameters of the console's authorization request, such as `audience` for Auth0.",
    ),
    token: key(
      oneOf('access', 'id'),
      'access',
      'Which token the console sends to the broker. With `id`, `jwt.audience` must include `clientId`.',
    ),
    providerOrigins: key(
      origins,
      '',
      "Origins of the provider's token and revocation endpoints, if they differ from the origin of `jwt.issuer`.",
    ),
    mcpScopes: key(scopes, '', 'Scopes that MCP clients are told to request. See also `http.publicUrl`.'),
    mcpAuthorizationServer: optional(
      providerUrl,
      'Where MCP clients sign in, if not at `jwt.issuer`. Their tokens must still be from `jwt.issuer`.',
    ),
  });
}

/** Requires `jwt.*` keys with which the console can sign in. */
export function checkSso(
  check: z.RefinementCtx,
  { clientId, token }: z.output<ReturnType<typeof ssoSection>>,
  { issuer, audience }: z.output<ReturnType<typeof jwtSection>>,
): void {
  if (clientId === undefined) return;
  const addIssue = (name: string, message: string): void =>
    check.addIssue({ code: 'custom', path: ['jwt', name], message });
  if (issuer === undefined) addIssue('issuer', 'is missing; sso.clientId needs it');
  else if (!isProviderUrl(issuer))
    addIssue('issuer', 'is not accepted; sso.clientId needs an HTTPS URL, or an HTTP URL on localhost');
  if (token === 'id' && !audience.includes(clientId))
    addIssue('audience', `must include ${clientId}, the audience of ID tokens, because sso.token is id`);
}

/** Whether an issuer can be the URL of an OpenID provider. Other issuers are mere names. */
export function isProviderUrl(issuer: string): boolean {
  const url = URL.parse(issuer);
  return url?.protocol === 'https:' || (url?.protocol === 'http:' && LOOPBACK_NAME.test(url.hostname));
}

const LOOPBACK_NAME = /^(127(\.\d+){3}|(.+\.)?localhost)$/;

const providerUrl: Kind<string> = {
  secret: false,
  accepts: 'an HTTPS URL',
  hint: 'or an HTTP URL on localhost',
  parse: (input) => (typeof input === 'string' && isProviderUrl(input) ? input : undefined),
  format: String,
};

/** The characters of a scope (RFC 6749 §3.3), all of which are safe in a quoted header value. */
const SCOPE = /^[!#-[\]-~]+$/;

const scopes: Kind<readonly string[]> = {
  secret: false,
  accepts: 'OAuth scopes',
  hint: 'separated by commas or spaces',
  parse: (input) => {
    const list = itemsOf(input)?.flatMap((item) => item.split(/\s+/));
    return list?.every((scope) => SCOPE.test(scope)) ? list : undefined;
  },
  format: (list) => list.join(', '),
};

/** The parameters that the console sets itself, and a secret, which every visitor could read. */
const RESERVED_PARAMETER =
  /^(client_id|client_secret|code_challenge(_method)?|nonce|redirect_uri|response_(mode|type)|scope|state)$/;

const authorizationParameters: Kind<string> = {
  secret: false,
  accepts: 'a query string without the parameters of the code flow itself',
  hint: 'such as audience=https://hub.example.org&prompt=login',
  parse: (input) => {
    if (typeof input !== 'string') return undefined;
    const query = input.trim();
    const isValid = [...new URLSearchParams(query)].every(
      ([name, value]) => /^[\w.-]+$/.test(name) && !RESERVED_PARAMETER.test(name) && value !== '',
    );
    return isValid ? query : undefined;
  },
  format: String,
};
