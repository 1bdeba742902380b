import type { CryptoKey, JWK } from 'jose';
import { exportJWK, generateKeyPair, SignJWT } from 'jose';

/** The issuer that the brokers in tests trust. */
export const ISSUER = 'https://id.example.org';

/** The section `jwt` of a broker that accepts every token of {@link ISSUER}, whose keys are at `jwks`. */
export function trustingIssuer(jwks: string) {
  return { issuer: ISSUER, jwks, requiredClaims: { iss: ISSUER } };
}

/** The public keys of these signers, as an issuer publishes them. */
export function keySet(...signers: readonly Signer[]): string {
  return JSON.stringify({ keys: signers.map(({ jwk }) => jwk) });
}

/** A key that signs tokens. */
export class Signer {
  readonly jwk: JWK;
  private readonly key: CryptoKey;
  private readonly kid: string | undefined;

  private constructor(kid: string | undefined, key: CryptoKey, jwk: JWK) {
    this.kid = kid;
    this.key = key;
    this.jwk = jwk;
  }

  /** Without `kid`, neither the key nor its tokens have a key id. */
  static async make(kid?: string): Promise<Signer> {
    const { publicKey, privateKey } = await generateKeyPair('ES256');
    return new Signer(kid, privateKey, {
      ...(await exportJWK(publicKey)),
      ...(kid && { kid }),
      alg: 'ES256',
    });
  }

  /** A token for the subject `sub`. `expires` is in seconds from now. */
  sign(
    sub: string,
    {
      expires = 60,
      issuer = ISSUER,
      audience = 'agenthub',
      ...claims
    }: Readonly<Record<string, unknown>> = {},
  ): Promise<string> {
    return new SignJWT({ sub, ...claims })
      .setProtectedHeader({ alg: 'ES256', ...(this.kid && { kid: this.kid }) })
      .setIssuer(String(issuer))
      .setAudience(String(audience))
      .setExpirationTime(Date.now() / 1000 + Number(expires))
      .sign(this.key);
  }
}
