import { hash } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import { advice, token as tokenKind } from '../config/kinds.ts';
import { contentLines } from '../config/lines.ts';
import { nameMistake } from '../config/names.ts';
import { DEFAULT_NAMESPACE, namespaceNamed } from '../core/namespace.ts';
import { HubError, toHubError } from '../std/errors.ts';
import type { Principal, Role } from './policy/principal.ts';
import { principal } from './policy/principal.ts';

/** The stored form of a token, from which the token can't be recovered. */
const HASHED = /^sha256:([0-9a-f]{64})$/;

/** What precedes the JWT in a task token. */
export const TASK_TOKEN_PREFIX = 'aht_';
/** Matches the whole form, so that a static token may begin with the same prefix. */
const TASK_TOKEN_HEADER = new RegExp(`^bearer +(${TASK_TOKEN_PREFIX}eyJ[\\w-]*\\.[\\w-]*\\.[\\w-]*) *$`, 'i');

/** How many lines an error names. */
const MAX_MISTAKES = 5;

/** Principals by the hash of their token. */
export type Tokens = ReadonlyMap<string, Principal>;

/** The hash of a token in the format of token files. A fast hash is enough because tokens are long and random. */
export function hashedToken(token: string): string {
  return `sha256:${digestOf(token)}`;
}

/** The `Principal.credential` for a text that identifies a credential. */
export function credentialId(text: string): string {
  return digestOf(text).slice(0, 16);
}

/** The task token in an `authorization` header, or `undefined` if the header has other credentials. */
export function taskTokenIn(authorization: string | undefined): string | undefined {
  return TASK_TOKEN_HEADER.exec(authorization ?? '')?.[1];
}

/** The tokens listed in the configuration itself. Each principal is named after the first digits of the hash. */
export function listedTokens(tokens: readonly string[], role: Role): Tokens {
  return new Map(tokens.map((token) => entryOf(digestOf(token), role)));
}

/**
 * Reads a token file. Each line has a token or its hash, optionally followed by a name and groups. `namespace=acme`
 * among them sets the namespace. A `#` at the start of a word begins a comment.
 *
 * @param fileName the name of the file in error messages.
 * @param accepted the tokens that the file had before, if it is reloaded.
 * @throws HubError `invalid`, naming the lines but none of their words.
 */
export function readTokens(text: string, role: Role, fileName: string, accepted?: Tokens): Tokens {
  const { tokens, mistakes } = readLines(text, role, accepted);
  if (mistakes.length === 0) return tokens;
  throw new HubError('invalid', `${fileName}, ${mistakes.slice(0, MAX_MISTAKES).join('. In ')}`);
}

/** The tokens in the valid lines of a file that {@link readTokens} refuses. */
export function remainingTokens(text: string, role: Role, accepted: Tokens): Tokens {
  return readLines(text, role, accepted).tokens;
}

function readLines(text: string, role: Role, accepted?: Tokens): { tokens: Tokens; mistakes: string[] } {
  const tokens = new Map<string, Principal>();
  const mistakes: string[] = [];
  const lines = contentLines(text);
  const unterminated = /[\r\n]$/.test(text) ? undefined : lines.at(-1);
  for (const line of lines) {
    try {
      const [digest, holder] = readLine(line.content, role);
      if (!isDeepStrictEqual(tokens.get(digest) ?? holder, holder))
        throw new HubError('invalid', 'an earlier line has the same token; remove one of them');
      if (line === unterminated && (accepted?.get(digest) ?? holder).namespace !== holder.namespace)
        throw new HubError(
          'invalid',
          'the namespace has changed, but the line may be cut off; end it with a line break',
        );
      tokens.set(digest, holder);
    } catch (error) {
      mistakes.push(`line ${line.number}: ${toHubError(error).message}`);
    }
  }
  return { tokens, mistakes };
}

/**
 * The principal of a token, or `undefined` if the token is unknown. The lookup compares hashes, so its timing reveals
 * nothing about other tokens.
 */
export function principalOfToken(tokens: Tokens, token: string): Principal | undefined {
  return tokens.get(digestOf(token));
}

/** Whether one of the tokens has this `Principal.credential`. */
export function hasCredential(tokens: Tokens, credential: string): boolean {
  let ids = CREDENTIALS.get(tokens);
  if (ids === undefined) {
    ids = new Set(tokens.values().map((holder) => holder.credential));
    CREDENTIALS.set(tokens, ids);
  }
  return ids.has(credential);
}

const CREDENTIALS = new WeakMap<Tokens, ReadonlySet<string | undefined>>();

/** Whether any token belongs to a namespace other than the default one. */
export function usesNamespaces(tokens: Tokens): boolean {
  let uses = USES_NAMESPACES.get(tokens);
  if (uses === undefined) {
    uses = tokens.values().some(({ namespace }) => namespace !== DEFAULT_NAMESPACE);
    USES_NAMESPACES.set(tokens, uses);
  }
  return uses;
}

/** Every HTTP request asks, and a file may have thousands of tokens. */
const USES_NAMESPACES = new WeakMap<Tokens, boolean>();

/**
 * Comments whose words would otherwise become groups: those that begin with `//`, `/*`, `;` or `--`, and those that
 * begin inside a word. Numbered names (`ci#1`) and URLs are not comments.
 */
const FOREIGN_COMMENT = /\s(\/[/*]|;|--)|\s\S*(#(?!\d)|;|(?<!:)\/\/)\S*\s/;

/** Why a name or group can't be written into a tokens file, or `undefined`. Never quotes the word. */
export function wordMistake(word: string): string | undefined {
  return FOREIGN_COMMENT.test(` ${word} `) ? 'would look like a comment; remove it' : nameMistake(word);
}

const NAMESPACE = 'namespace=';

/** As `agenthub auth token` and `openssl rand` print it. */
const GENERATED_TOKEN = /^([\da-f]{32,}|(?=.*[A-Z])(?=.*[a-z])[\w+/-]{43}=?)$/;

function readLine(content: string, role: Role): [string, Principal] {
  // Separators that an editor may show as line breaks stay inside the words, which are then refused.
  const [token = '', ...words] = content.split(/[\t\p{Zs}]+/u);
  const hashed = HASHED.exec(token)?.[1];
  if (hashed === undefined && tokenKind.parse(token) === undefined) {
    const message = `the token is not accepted; ${advice(tokenKind)}, or sha256: and the hash of one`;
    throw new HubError('invalid', message);
  }
  // Otherwise the holder of a token that is commented out like this could send it with those characters.
  if (/^(\/\/|--)/.test(token))
    throw new HubError('invalid', 'a comment must begin with #; if this is a token, write its sha256: hash');
  if (words.some((word) => /^--(namespace|ns)\b/i.test(word)))
    throw new HubError('invalid', `a namespace is written as ${NAMESPACE}acme, without dashes`);
  // With the first two words swapped, the name would be the credential, and the secret would be in logs.
  if (hashed === undefined && GENERATED_TOKEN.test(words[0] ?? ''))
    throw new HubError(
      'invalid',
      'word 2 has the form of a token; begin the line with the token, or with its sha256: hash',
    );
  if (FOREIGN_COMMENT.test(content))
    throw new HubError('invalid', 'a comment must begin with a space and #, or its words would be groups');
  const at = words.findIndex((word) => word.startsWith(NAMESPACE) && word !== NAMESPACE);
  for (const [index, word] of words.entries()) {
    if (index === at) continue;
    const mistake =
      at >= 0 && word.startsWith(NAMESPACE) ? 'is a second namespace; remove one' : nameMistake(word);
    if (mistake) throw new HubError('invalid', `word ${index + 2} ${mistake}`);
  }
  const names = words.filter((_, index) => index !== at);
  return entryOf(
    hashed ?? digestOf(token),
    role,
    names,
    namespaceNamed(words[at]?.slice(NAMESPACE.length) ?? ''),
  );
}

function entryOf(
  digest: string,
  role: Role,
  [name = digest.slice(0, 8), ...groups]: readonly string[] = [],
  namespace = DEFAULT_NAMESPACE,
): [string, Principal] {
  const credential = credentialId([digest, name, namespace].join(' '));
  return [digest, principal('token', name, { groups, role, namespace, token: digest, credential })];
}

function digestOf(token: string): string {
  return hash('sha256', token, 'hex');
}
