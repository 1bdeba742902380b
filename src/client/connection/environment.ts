import { readFileSync } from 'node:fs';
import { brokerAddressesFromEnv, envValue, parseBrokerAddresses } from '../../core/broker-address.ts';
import type { Environment } from '../../std/environment.ts';
import { HubError, messageOf } from '../../std/errors.ts';
import { expandHome } from '../../std/system.ts';
import { pemIn, textIn } from '../../std/text.ts';
import { invalidField, text } from '../base/checks.ts';
import type { TlsOptions } from './dial.ts';
import type { GrpcOptions, Token } from './grpc.ts';

type Credentials = Pick<GrpcOptions, 'token' | 'namespace' | 'tls'>;
type Given = { readonly [Key in keyof Credentials]?: Credentials[Key] } & {
  readonly address?: string | undefined;
};

const TOKEN_FILE = 'AGENTHUB_CLIENT_TOKEN_FILE';
const TLS = 'AGENTHUB_CLIENT_TLS';
const CA_FILE = 'AGENTHUB_CLIENT_CA_FILE';
const CERT_FILE = 'AGENTHUB_CLIENT_CERT_FILE';
const KEY_FILE = 'AGENTHUB_CLIENT_KEY_FILE';

/**
 * Completes the options of `connect` from the environment. The variables of an option that is given are not read.
 *
 * @throws HubError `invalid`, naming the option or the variable.
 */
export function withEnvironment(
  given: Given,
  env: Environment,
): Credentials & { readonly targets: string[] } {
  const address = given.address ?? undefined;
  return {
    targets:
      address === undefined
        ? brokerAddressesFromEnv(env)
        : parseBrokerAddresses(text(address, 'address'), 'address'),
    token: given.token ?? tokenFromEnv(env),
    namespace: given.namespace ?? envValue(env, 'AGENTHUB_CLIENT_NAMESPACE'),
    tls: given.tls ?? tlsFromEnv(env),
  };
}

function tokenFromEnv(env: Environment): Token | undefined {
  const path = envValue(env, TOKEN_FILE);
  if (path === undefined) return envValue(env, 'AGENTHUB_CLIENT_TOKEN');
  const load = (): string => {
    const token = readFile(path, TOKEN_FILE, textIn).trim();
    if (token === '') throw invalidField(TOKEN_FILE, `names an empty file: ${path}`);
    return token;
  };
  // A wrong path fails at once, instead of being retried until the connect timeout.
  load();
  return load;
}

function tlsFromEnv(env: Environment): (() => TlsOptions) | undefined {
  const [ca, cert, key] = [CA_FILE, CERT_FILE, KEY_FILE].map((variable) => envValue(env, variable));
  const serverName = envValue(env, 'AGENTHUB_CLIENT_SERVER_NAME');
  if (!flag(env, TLS) && (ca ?? cert ?? key ?? serverName) === undefined) return undefined;
  if (cert !== undefined && key === undefined)
    throw invalidField(KEY_FILE, `is missing; ${CERT_FILE} needs it`);
  if (key !== undefined && cert === undefined)
    throw invalidField(CERT_FILE, `is missing; ${KEY_FILE} needs it`);
  const load = (): TlsOptions => ({
    ca: ca && readFile(ca, CA_FILE, pemIn),
    cert: cert && readFile(cert, CERT_FILE, pemIn),
    key: key && readFile(key, KEY_FILE, pemIn),
    serverName,
  });
  load();
  return load;
}

function flag(env: Environment, variable: string): boolean {
  const value = envValue(env, variable) ?? 'false';
  if (/^(true|1|yes|on)$/i.test(value)) return true;
  if (/^(false|0|no|off)$/i.test(value)) return false;
  throw invalidField(variable, `must be true or false, not ${JSON.stringify(value)}`);
}

function readFile(path: string, field: string, decode: (bytes: Uint8Array) => string): string {
  try {
    return decode(readFileSync(expandHome(path)));
  } catch (cause) {
    const message = `${field}: the file ${path} can't be read: ${messageOf(cause)}`;
    throw new HubError('invalid', message, { field, cause });
  }
}
