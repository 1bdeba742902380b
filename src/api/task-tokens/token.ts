import { decodeProtectedHeader, errors, jwtVerify, SignJWT } from 'jose';
import { z } from 'zod';
import { TASK_TOKEN_PREFIX } from '../../auth/tokens.ts';
import { HubError } from '../../std/errors.ts';
import { decrypt, encrypt } from './encryption.ts';
import type { SigningKeys } from './signing-key.ts';

/** What a task token can allow. */
export const TASK_GRANTS = ['read', 'input', 'cancel'] as const;

/** One of {@link TASK_GRANTS}. */
export type TaskGrant = (typeof TASK_GRANTS)[number];

const ALGORITHM = 'HS256';
const PURPOSE = 'credentials in task tokens';

const FLAG = z.boolean().exactOptional();

const CLAIMS = z.object({
  namespace: z.string(),
  /** Without its namespace, like `requester`. */
  mailbox: z.string(),
  taskId: z.string(),
  /** Together with `acceptedAtMs`, distinguishes the task from a later one with the same id. */
  requester: z.string(),
  acceptedAtMs: z.number(),
  allow: z.array(z.enum(TASK_GRANTS)).readonly(),
  /** The principal that created the token. */
  iss: z.string(),
  /** That principal's `credential`, whose revocation also ends this token. */
  credential: z.string().optional(),
  /** What the policy has withheld from that principal. */
  standing: z.object({ lacksManage: FLAG, isNotRequester: FLAG, managesAsAgent: FLAG }).optional(),
  /** When the token expires, in Unix seconds. */
  exp: z.number(),
});

/** The content of a task token. The holder can read it, except `credential`, which would let it test guesses of a token. */
export type TaskClaims = Readonly<z.infer<typeof CLAIMS>>;

/** Creates a task token: a prefix and a JWT. Rejects with the errors of the store. */
export async function signToken(claims: TaskClaims, keys: SigningKeys): Promise<string> {
  const key = await keys.current();
  const credential = claims.credential && (await encrypt(claims.credential, key, PURPOSE));
  const jwt = await new SignJWT({ ...claims, credential })
    .setProtectedHeader({ alg: ALGORITHM, kid: key.id })
    .sign(key.secret);
  return TASK_TOKEN_PREFIX + jwt;
}

/**
 * Returns the claims of a task token. Rejects with `unauthenticated`, or with the errors of the store.
 *
 * @param now Unix milliseconds
 */
export async function verifyToken(token: string, keys: SigningKeys, now: number): Promise<TaskClaims> {
  const jwt = token.slice(TASK_TOKEN_PREFIX.length);
  const id = token.startsWith(TASK_TOKEN_PREFIX) ? keyIdOf(jwt) : undefined;
  if (id === undefined) {
    throw new HubError(
      'unauthenticated',
      'the token is not a task token; send other tokens as "authorization: Bearer <token>"',
    );
  }
  const key = await keys.find(id);
  if (!key) throw notAccepted();
  try {
    const options = { algorithms: [ALGORITHM], currentDate: new Date(now) };
    const claims = CLAIMS.parse((await jwtVerify(jwt, key.secret, options)).payload);
    return { ...claims, credential: claims.credential && (await decrypt(claims.credential, key, PURPOSE)) };
  } catch (error) {
    throw error instanceof errors.JWTExpired ? tokenExpired() : notAccepted();
  }
}

/** The error for a task token whose lifetime is over. */
export function tokenExpired(): HubError {
  return new HubError('unauthenticated', 'the task token has expired; ask for a new one');
}

function notAccepted(): HubError {
  return new HubError(
    'unauthenticated',
    "the task token is damaged, or was not signed with this cluster's key",
  );
}

function keyIdOf(jwt: string): string | undefined {
  try {
    return decodeProtectedHeader(jwt).kid;
  } catch {
    return undefined;
  }
}
