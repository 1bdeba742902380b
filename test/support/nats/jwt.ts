import { randomUUID } from 'node:crypto';
import { nkeys } from 'nats';

/** The methods of a key, which the package does not type. */
interface Key {
  getPublicKey(): string;
  getSeed(): Uint8Array;
  sign(bytes: Uint8Array): Uint8Array;
}
const { createOperator, createAccount, createUser } = nkeys as Record<
  'createOperator' | 'createAccount' | 'createUser',
  () => Key
>;

const UNLIMITED = { mem_storage: -1, disk_storage: -1, streams: -1, consumer: -1 };

/** An operator with one account that may use JetStream, and one user, as `nsc` creates them. */
export function natsOperator(jetstream: object = UNLIMITED): {
  readonly config: string;
  readonly credentials: string;
} {
  const [operator, account, system, user] = [
    createOperator(),
    createAccount(),
    createAccount(),
    createUser(),
  ];
  const unlimited = { subs: -1, data: -1, payload: -1 };
  const limits = { ...unlimited, imports: -1, exports: -1, wildcards: true, conn: -1, leaf: -1 };
  const ofOperator = signedJwt(operator, operator, { type: 'operator' });
  const ofSystem = signedJwt(operator, system, { type: 'account', limits });
  const ofAccount = signedJwt(operator, account, { type: 'account', limits: { ...limits, ...jetstream } });
  const ofUser = signedJwt(account, user, { type: 'user', ...unlimited });
  const seed = Buffer.from(user.getSeed()).toString();
  return {
    config: `operator: ${ofOperator}
      system_account: ${system.getPublicKey()}
      resolver: MEMORY
      resolver_preload: { ${account.getPublicKey()}: ${ofAccount}, ${system.getPublicKey()}: ${ofSystem} }`,
    credentials: `-----BEGIN NATS USER JWT-----\n${ofUser}\n------END NATS USER JWT------\n
-----BEGIN USER NKEY SEED-----\n${seed}\n------END USER NKEY SEED------\n`,
  };
}

/** A JWT with claims about `subject`, signed by `issuer`. */
function signedJwt(issuer: Key, subject: Key, nats: object): string {
  const claims = {
    jti: randomUUID(),
    iat: Math.floor(Date.now() / 1000),
    iss: issuer.getPublicKey(),
    sub: subject.getPublicKey(),
    nats: { ...nats, version: 2 },
  };
  const text = [{ typ: 'JWT', alg: 'ed25519-nkey' }, claims]
    .map((part) => Buffer.from(JSON.stringify(part)).toString('base64url'))
    .join('.');
  return `${text}.${Buffer.from(issuer.sign(Buffer.from(text))).toString('base64url')}`;
}
