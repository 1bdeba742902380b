import { createPublicKey, KeyObject } from 'node:crypto';
import type { CryptoKey, JSONWebKeySet, JWTPayload, JWTVerifyGetKey } from 'jose';
import { createLocalJWKSet, errors, jwtVerify } from 'jose';
import type { RequiredClaims } from '../config/required-claims.ts';
import { DEFAULT_NAMESPACE, namespaceNamed } from '../core/namespace.ts';
import type { Clock } from '../std/clock.ts';
import { HubError } from '../std/errors.ts';
import type { Principal } from './policy/principal.ts';
import { principal } from './policy/principal.ts';
import { claimAt, groupsIn, quotedClaim, unmetClaim } from './claims.ts';
import { remoteKeys } from './jwks.ts';
import { credentialId } from './tokens.ts';
import type { WatchContext } from '../config/watched-file.ts';
import { WatchedFile } from '../config/watched-file.ts';

/** An issuer of tokens, and the claims that it uses. */
export interface IssuerOptions {
  readonly source: 'jwt' | 'serviceaccount';
  /** The configuration section of this issuer, for messages: `jwt`. */
  readonly section: string;
  /** The claim `iss` of its tokens. */
  readonly issuer: string;
  /** The accepted values for the claim `aud`. */
  readonly audience: readonly string[];
  /** Where its keys are published: a URL or the path of a file. */
  readonly jwks: string;
  /** For the URL: a PEM file with CAs, and a file with the bearer token to send. */
  readonly caFile?: string | undefined;
  readonly tokenFile?: string | undefined;
  /** The tolerated clock skew, in milliseconds. */
  readonly clockSkewMs: number;
  /** Claims that its tokens must have, besides issuer and audience. */
  readonly requiredClaims?: RequiredClaims;
  /** The claims that contain the name and the groups. All claims are looked up with {@link claimAt}. */
  readonly nameClaim: string;
  readonly groupsClaim: string;
  /**
   * The claim that contains the namespace, if any. For service accounts, `true` makes each Kubernetes namespace a
   * namespace of its own.
   */
  readonly namespaces: string | boolean;
}

/** The accepted signature algorithms: all common ones except symmetric keys and `none`. */
const ALGORITHMS = ['RS256', 'RS384', 'RS512', 'PS256', 'PS384', 'PS512', 'ES256', 'ES384', 'ES512', 'EdDSA'];

/** The keys in a file. */
interface FileKeys {
  readonly find: JWTVerifyGetKey;
  readonly ids: ReadonlySet<string>;
}

/** Verifies the tokens of one issuer (RFC 7519, RFC 8725). */
export class JwtIssuer {
  readonly issuer: string;
  /** The file with the keys, unless they come from a URL. */
  readonly file: WatchedFile<FileKeys> | undefined;
  private readonly options: IssuerOptions;
  private readonly clock: Clock;
  private readonly remote: JWTVerifyGetKey | undefined;

  /** @throws HubError `invalid` if the file with the keys can't be read or is not accepted. */
  constructor(options: IssuerOptions, parts: WatchContext) {
    const { clock, logger } = parts;
    const { jwks, section } = options;
    this.issuer = options.issuer;
    this.options = options;
    this.clock = clock;
    if (/^https?:\/\//i.test(jwks)) {
      this.remote = remoteKeys({ ...options, clock, logger });
    } else {
      const what = `${section}.jwks: the file ${jwks}`;
      this.file = new WatchedFile({
        path: jwks,
        what,
        ...parts,
        read: (text) => readKeys(text, what),
        remaining: () => readKeys('{"keys":[]}', what),
      });
    }
  }

  /**
   * Verifies a token and returns its principal.
   *
   * @param resource one more accepted audience. It does not apply to service accounts.
   * @throws HubError `unauthenticated`, explaining what is wrong with the token, or `unavailable` if the keys can't be
   *   fetched at the moment.
   */
  async verify(token: string, resource?: string): Promise<Principal> {
    try {
      const { payload, key } = await this.verified(token, resource);
      this.requireClaims(payload);
      const credential = this.file && keyId(KeyObject.from(key as CryptoKey));
      return { ...this.principalOf(payload), credential };
    } catch (error) {
      throw error instanceof HubError ? error : refusal(error, this.options.section);
    }
  }

  /** Whether its file has the key with this `Principal.credential`. */
  hasKey(credential: string): boolean {
    return this.file?.value.ids.has(credential) === true;
  }

  private async verified(
    token: string,
    resource: string | undefined,
  ): Promise<{ payload: JWTPayload; key: unknown }> {
    const { source, issuer, audience, clockSkewMs } = this.options;
    const expected = {
      issuer,
      audience: source === 'jwt' && resource !== undefined ? [...audience, resource] : [...audience],
      algorithms: ALGORITHMS,
      clockTolerance: clockSkewMs / 1000,
      currentDate: new Date(this.clock.now()),
      requiredClaims: ['exp'],
    };
    try {
      return await jwtVerify(token, this.remote ?? this.file!.value.find, expected);
    } catch (error) {
      if (!(error instanceof errors.JWKSMultipleMatchingKeys)) throw error;
      // The token has no `kid`, so each key is tried.
      for await (const key of error) {
        try {
          return { ...(await jwtVerify(token, key, expected)), key };
        } catch (mismatch) {
          if (!(mismatch instanceof errors.JWSSignatureVerificationFailed)) throw mismatch;
        }
      }
      throw new errors.JWSSignatureVerificationFailed();
    }
  }

  /** Stops checking for new keys. */
  close(): void {
    this.file?.close();
  }

  private requireClaims(payload: JWTPayload): void {
    const { requiredClaims = {}, section } = this.options;
    const claim = unmetClaim(payload, requiredClaims);
    if (claim === undefined) return;
    throw new HubError(
      'unauthenticated',
      `the token's claim ${claim} is missing or has no accepted value (${section}.requiredClaims)`,
    );
  }

  private principalOf(payload: JWTPayload): Principal {
    const { source, nameClaim, groupsClaim, namespaces, clockSkewMs, section } = this.options;
    const name = claimAt(payload, nameClaim);
    if (typeof name !== 'string') {
      throw new HubError(
        'unauthenticated',
        `the token's claim ${nameClaim} is missing or not a string (${section}.nameClaim)`,
      );
    }
    const expiresAt = (payload.exp ?? 0) * 1000 + clockSkewMs;
    if (source === 'jwt') {
      const namespaceClaim = typeof namespaces === 'string' ? claimAt(payload, namespaces) : undefined;
      if (namespaceClaim !== undefined && typeof namespaceClaim !== 'string') {
        throw new HubError(
          'unauthenticated',
          `the token's claim ${namespaces} is not a string (${section}.namespaceClaim)`,
        );
      }
      return principal(source, name, {
        ...groupsIn(payload, groupsClaim),
        namespace: namespaceNamed(namespaceClaim ?? ''),
        expiresAt,
        ...(typeof namespaces === 'string' && !namespaceClaim && { missingNamespaceClaim: namespaces }),
      });
    }
    const found = serviceAccountIn(name);
    if (!found) throw new HubError('unauthenticated', 'the token is not a Kubernetes service account token');
    const { namespace, account } = found;
    return principal(source, `${namespace}/${account}`, {
      groups: [`serviceaccounts:${namespace}`],
      namespace: namespaces === true ? namespaceNamed(namespace) : DEFAULT_NAMESPACE,
      expiresAt,
    });
  }
}

/** The service account that the claim `sub` names, or `undefined` if it names none. */
export function serviceAccountIn(subject: string): { namespace: string; account: string } | undefined {
  const [, namespace, account] = /^system:serviceaccount:([^:/]+):([^:]+)$/.exec(subject) ?? [];
  return namespace && account ? { namespace, account } : undefined;
}

/** The issuer that a token names, which is not verified yet. Returns `undefined` if the token is not a JWT. */
export function issuerOf(token: string): string | undefined {
  const [header, payload, signature, ...more] = token.split('.');
  if (!header || !payload || signature === undefined || more.length > 0) return undefined;
  try {
    const { iss } = JSON.parse(Buffer.from(payload, 'base64url').toString()) as { iss?: unknown };
    return typeof iss === 'string' ? iss : '';
  } catch {
    return undefined;
  }
}

function readKeys(text: string, what: string): FileKeys {
  try {
    const set = JSON.parse(text) as JSONWebKeySet;
    return { find: createLocalJWKSet(set), ids: new Set(set.keys.flatMap(idsOf)) };
  } catch (cause) {
    throw new HubError('invalid', `${what} is not a JSON Web Key Set: {"keys": […]}`, { cause });
  }
}

/** None for a key that can't verify a token, such as a symmetric one. */
function idsOf(key: object): string[] {
  try {
    return [keyId(createPublicKey({ key: { ...key }, format: 'jwk' }))];
  } catch {
    return [];
  }
}

/** Independent of `kid`, which may be missing, or reused for a new key. */
function keyId(key: KeyObject): string {
  return credentialId(key.export({ type: 'spki', format: 'der' }).toString('hex'));
}

function refusal(error: unknown, section: string): HubError {
  const unauthenticated = (message: string): HubError =>
    new HubError('unauthenticated', message, { cause: error });
  if (error instanceof errors.JWTExpired)
    return unauthenticated('the token has expired; get a new one from its issuer');
  if (error instanceof errors.JWTClaimValidationFailed) {
    const { aud } = error.payload;
    const expected =
      error.claim === 'aud'
        ? `${section}.audience; the token has ${aud === undefined ? 'none' : quotedClaim(aud)}`
        : `the ${section} configuration`;
    return unauthenticated(
      `the token is not for this broker: its claim ${error.claim} does not match ${expected}`,
    );
  }
  if (error instanceof errors.JWKSNoMatchingKey) {
    return unauthenticated(`the token is signed with a key that is not in ${section}.jwks`);
  }
  if (error instanceof errors.JWTInvalid || error instanceof errors.JWSInvalid)
    return unauthenticated('the token is malformed');
  if (error instanceof errors.JWSSignatureVerificationFailed)
    return unauthenticated("the token's signature is invalid");
  if (error instanceof errors.JOSEAlgNotAllowed || error instanceof errors.JOSENotSupported) {
    return unauthenticated("the token's signature algorithm is not supported");
  }
  return new HubError(
    'unavailable',
    `the keys of ${section}.jwks can't be fetched at the moment; try again`,
    {
      retryAfterMs: 1000,
      cause: error,
    },
  );
}
