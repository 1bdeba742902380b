import { hash } from 'node:crypto';
import { BlockList, isIP } from 'node:net';
import type { PeerCertificate } from 'node:tls';
import type { Done } from '../std/done.ts';
import type { Clock } from '../std/clock.ts';
import { HubError, toHubError } from '../std/errors.ts';
import type { Principal } from './policy/principal.ts';
import { ANONYMOUS, loopback, principal } from './policy/principal.ts';
import { quotedClaim } from './claims.ts';
import type { JwtIssuer } from './jwt.ts';
import { issuerOf } from './jwt.ts';
import { isLocalPeer } from '../transport/local-caller.ts';
import { expiredCertificate } from '../transport/tls/expired-certificate.ts';
import type { Tokens } from './tokens.ts';
import { hasCredential, principalOfToken, taskTokenIn } from './tokens.ts';

/** The part of a verified client certificate that names the principal. With `none`, certificates don't authenticate. */
export type CertificateName = 'none' | 'cn' | 'dns' | 'uri';

/** The credentials that an {@link Authenticator} accepts. */
export interface AuthenticatorOptions {
  /** The current tokens of agents: first those of the configuration, then those of the tokens file, if there is one. */
  readonly tokens: () => readonly Tokens[];
  /** The same for administrators. */
  readonly adminTokens: () => readonly Tokens[];
  readonly issuers: readonly JwtIssuer[];
  readonly certificates: CertificateName;
  /** The groups of local callers. */
  readonly localGroups?: readonly string[] | undefined;
  /** Accepts anonymous callers, provided that no credentials are configured for agents. */
  readonly insecure: boolean;
  readonly clock: Clock;
}

/** The credentials of a call. */
export interface Credentials {
  /** The value of the header or metadata entry `authorization`. */
  readonly authorization: string | undefined;
  /** The bare IP address of the peer. Undefined if it is unknown, or if the peer is a proxy. */
  readonly address: string | undefined;
  /** The certificate of the peer, if it presented one that was verified. */
  readonly certificate: () => PeerCertificate | undefined;
  /** An audience that a JWT may have in this call, besides the configured ones. */
  readonly resource?: string | undefined;
}

/** How long a verified JWT is cached, in milliseconds, and the size of the cache. */
const JWT_CACHE_MS = 60_000;
const JWT_CACHE_SIZE = 10_000;
/** Longer tokens are rejected without being looked up. */
const MAX_TOKEN = 32 * 1024;

/**
 * Authenticates callers. Several kinds of credentials can be accepted at once: static bearer tokens (RFC 6750), tokens
 * of an issuer (JWT) and client certificates. Only if none of them is configured, and without `insecure`, are local
 * callers trusted: a proxy on the same host makes every caller look local.
 *
 * | presents | if | is authenticated as |
 * |---|---|---|
 * | an admin token | always | that administrator |
 * | an agent's token, static or from an issuer | always | that agent |
 * | a task token | always | rejected, because it names no principal |
 * | any other token | always | rejected; but if no tokens are configured, it is ignored |
 * | a verified certificate | certificates name principals | that agent; rejected once the certificate has expired |
 * | nothing | `insecure`, and agents need no credentials | an agent |
 * | nothing | local, and no credentials are configured | an administrator |
 * | nothing | otherwise | rejected |
 *
 * {@link isLocalPeer} decides which callers are local. Only the hashes of static tokens are kept in memory.
 */
export class Authenticator {
  readonly #options: AuthenticatorOptions;
  /** Recently verified JWTs, by their hash and the resource for which they were verified. */
  readonly #verifiedJwts = new Map<string, { readonly principal: Principal; readonly until: number }>();

  constructor(options: AuthenticatorOptions) {
    this.#options = options;
  }

  /**
   * Authenticates a caller. `done` is called immediately, unless a JWT has to be verified first. The error is
   * `unauthenticated` if the caller is rejected, `permission` for a task token, or `unavailable` if the keys of an
   * issuer can't be fetched at the moment.
   */
  authenticate(credentials: Credentials, done: Done<Principal>): void {
    let found: Principal | { readonly token: string; readonly issuer: JwtIssuer };
    try {
      found = this.#find(credentials);
    } catch (error) {
      return done(toHubError(error), undefined);
    }
    if ('issuer' in found) this.#verifyJwt(found.token, found.issuer, credentials.resource, done);
    else done(undefined, found);
  }

  /**
   * The current version of an authenticated principal, whose groups may have changed. Returns `undefined` if its token
   * or signing key was removed, or its token has another name or namespace. Another token with that name does not count.
   */
  renewed(principal: Principal): Principal | undefined {
    const { token, credential, role } = principal;
    if (credential === undefined) return principal;
    const { tokens, adminTokens, issuers } = this.#options;
    if (token === undefined) {
      const isKnown =
        issuers.some((issuer) => issuer.hasKey(credential)) ||
        [...tokens(), ...adminTokens()].some((each) => hasCredential(each, credential));
      return isKnown ? principal : undefined;
    }
    const known = role === 'admin' ? adminTokens() : tokens();
    const now = known.map((each) => each.get(token)).find((one) => one !== undefined);
    return now?.credential === credential ? now : undefined;
  }

  #find({ authorization, address, certificate }: Credentials) {
    if (taskTokenIn(authorization) !== undefined) {
      throw new HubError(
        'permission',
        'a task token only allows reading, answering or cancelling its own task over HTTP; use other credentials',
      );
    }
    const { issuers, certificates, localGroups, insecure, clock } = this.#options;
    const agents = areRequired(this.#options.tokens()) || issuers.length > 0;
    const admins = areRequired(this.#options.adminTokens());
    if (authorization !== undefined && (agents || admins)) return this.#findByToken(authorization);
    const peerCertificate = certificates === 'none' ? undefined : certificate();
    if (peerCertificate) {
      const expiresAt = Date.parse(peerCertificate.valid_to) || Infinity;
      if (expiresAt <= clock.now()) throw expiredCertificate();
      return principal('cert', nameIn(peerCertificate, certificates), { expiresAt });
    }
    const credentialsOptional = !agents && certificates === 'none';
    if (insecure && credentialsOptional) return ANONYMOUS;
    const isLocal = address !== undefined && isLocalPeer(address);
    if (isLocal && credentialsOptional && !admins) return loopback('admin', localGroups);
    const needed = certificates === 'none' ? 'a token' : 'a token or a valid client certificate';
    const why = isLocal ? ': a broker with credentials requires them also on its own machine' : '';
    const forAgents = credentialsOptional ? ' with a token of auth.tokensFile or auth.adminTokens' : '';
    throw new HubError(
      'unauthenticated',
      `${needed} is needed${why}; send "authorization: Bearer <token>"${forAgents}`,
    );
  }

  #findByToken(authorization: string) {
    const { tokens, adminTokens, issuers } = this.#options;
    const token = /^bearer +(\S+) *$/i.exec(authorization)?.[1];
    if (token === undefined) {
      throw new HubError(
        'unauthenticated',
        'the authorization header is malformed; send "authorization: Bearer <token>"',
      );
    }
    if (token.length > MAX_TOKEN) {
      throw new HubError(
        'unauthenticated',
        `the token is too large: it has ${token.length} bytes, and at most ${MAX_TOKEN} are accepted; let its issuer include fewer groups`,
      );
    }
    for (const known of [...adminTokens(), ...tokens()]) {
      const tokenPrincipal = principalOfToken(known, token);
      if (tokenPrincipal) return tokenPrincipal;
    }
    const issuerName = issuers.length === 0 ? undefined : issuerOf(token);
    if (issuerName === undefined) {
      throw new HubError(
        'unauthenticated',
        'the token is not known to this broker; check it, or ask an administrator for one' +
          (issuers.length === 0
            ? ''
            : '. It is no signed JWT either: a provider may issue opaque tokens unless an audience is requested'),
      );
    }
    const issuer = issuers.find((one) => one.issuer === issuerName);
    if (issuer) return { token, issuer };
    throw untrustedIssuer(issuerName, issuers);
  }

  #verifyJwt(token: string, issuer: JwtIssuer, resource: string | undefined, done: Done<Principal>): void {
    const { clock } = this.#options;
    const key = hash('sha256', token, 'hex') + (resource ?? '');
    const known = this.#verifiedJwts.get(key);
    if (known && clock.now() < known.until && this.renewed(known.principal))
      return done(undefined, known.principal);
    this.#verifiedJwts.delete(key);
    issuer.verify(token, resource).then(
      (tokenPrincipal) => {
        if (this.#verifiedJwts.size >= JWT_CACHE_SIZE) this.#verifiedJwts.clear();
        const until = Math.min(tokenPrincipal.expiresAt, clock.now() + JWT_CACHE_MS);
        this.#verifiedJwts.set(key, { principal: tokenPrincipal, until });
        done(undefined, tokenPrincipal);
      },
      (error: unknown) => done(toHubError(error), undefined),
    );
  }
}

function untrustedIssuer(name: string, trusted: readonly JwtIssuer[]): HubError {
  const differsInSlash = trusted.some(({ issuer }) => `${issuer}/` === name || issuer === `${name}/`);
  return new HubError(
    'unauthenticated',
    `the token is from an issuer that this broker does not trust: ${quotedClaim(name)}; ` +
      `jwt.issuer or serviceAccounts.issuer must be exactly that text${differsInSlash ? ', but differs in the final slash' : ''}`,
  );
}

/**
 * Whether tokens of a kind are required. A tokens file requires them even when it is empty, so that removing the last
 * token does not open the broker to everyone.
 */
function areRequired([listed, file]: readonly Tokens[]): boolean {
  return file !== undefined || (listed?.size ?? 0) > 0;
}

/** The name in a certificate. Of several names of the same kind, the first is used. */
function nameIn({ subject, subjectaltname = '' }: PeerCertificate, part: CertificateName): string {
  const kind = { none: '', cn: '', dns: 'DNS:', uri: 'URI:' }[part];
  const [cn] = [subject.CN].flat();
  // Values that contain a comma are quoted. They are not accepted as names.
  const alternative = subjectaltname.split(', ').find((one) => one.startsWith(kind));
  const name = part === 'cn' ? cn : alternative?.slice(kind.length);
  if (name && !name.includes('"')) return name;
  throw new HubError(
    'unauthenticated',
    `the client certificate has no ${part === 'cn' ? 'common name' : `${kind} subject alternative name`} (auth.certificates: ${part})`,
  );
}

/**
 * Refuses to listen on a non-loopback address without authentication.
 *
 * @param host as configured: an address or a name.
 * @param key the configuration key of the host.
 * @param open whether callers need no credentials and this was not explicitly allowed with `insecure`.
 * @throws HubError `invalid`, explaining the alternatives.
 */
export function checkListenAddress(host: string, key: string, open: boolean): void {
  if (!open || isLoopbackHost(host)) return;
  throw new HubError(
    'invalid',
    `${key} is ${host === '' ? 'empty, which means all addresses' : host}: ` +
      'the broker would be reachable from the network without authentication. Either ' +
      'set auth.tokens (or auth.tokensFile, or jwt.issuer), to require tokens; ' +
      `set ${key} to 127.0.0.1, to accept only local connections; ` +
      'or set insecure (--insecure), if the network is trusted.',
    { field: key },
  );
}

/** Whether a listener on this host is unreachable from other machines. For callers, see {@link isLocalPeer}. */
export function isLoopbackHost(host: string): boolean {
  const family = isIP(host);
  return family === 0 ? host === 'localhost' : LOOPBACK.check(host, family === 4 ? 'ipv4' : 'ipv6');
}

const LOOPBACK = new BlockList();
LOOPBACK.addSubnet('127.0.0.0', 8, 'ipv4');
LOOPBACK.addAddress('::1', 'ipv6');
