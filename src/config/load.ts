import { availableParallelism, totalmem } from 'node:os';
import { redactUrl } from '../std/redact-url.ts';
import { envValue, parseBrokerAddresses } from '../core/broker-address.ts';
import { HubError } from '../std/errors.ts';
import { expandHome } from '../std/system.ts';
import { closest } from '../std/did-you-mean.ts';
import { documentIn, writtenIn } from './document.ts';
import { BROKER_FLAG, configKeys, ENV_PREFIX, FILE_ENV, FILE_FLAG, LAUNCHER_ENV } from './keys.ts';
import type { ConfigKey } from './keys.ts';
import { isScalar, percentIn } from './kinds.ts';
import { containerMemory } from './memory.ts';
import { readText } from './read-text.ts';
import { configSchema } from './schema.ts';
import type { Config } from './schema.ts';
import { separatorMistake } from './units.ts';

/** Sources of a configuration. */
export interface ConfigInputs {
  /** Path of a YAML or JSON file. Default: the flag `config`, or else AGENTHUB_CONFIG. */
  readonly file?: string | undefined;
  readonly env: Readonly<Record<string, string | undefined>>;
  /** Flags by name, such as `data-dir` or `dataDir`; undefined ones are ignored. */
  readonly flags: Readonly<Record<string, unknown>>;
  /**
   * The sections or keys that a client command needs, such as `client`; all others keep their defaults. Clients share
   * their environment with other programs, so with this option an unknown variable is no error.
   */
  readonly only?: readonly string[] | undefined;
  /** Memory that this process may use, in bytes. Default: that of the container or the machine. */
  readonly memoryBytes?: number;
  /** Cores that it may use. Default: those of the container or the machine. */
  readonly cores?: number;
}

/** A configuration, and the source of each value: `default`, `file a.yaml`, `env X`, `flag --x`. */
export interface LoadedConfig {
  readonly config: Config;
  readonly sources: Readonly<Record<string, string>>;
  /** With {@link ConfigInputs.only}: messages about unknown variables that look like misspellings of needed ones. */
  readonly warnings: readonly string[];
  /** `limits.memoryHighWaterBytes` as a percentage of the memory; undefined if it was given as a size. */
  readonly highWaterPercent: number | undefined;
}

/** One line of `agenthub config show`. */
export interface ConfigRow {
  readonly key: string;
  /** The formatted value. Secrets are hidden; unset values are empty. */
  readonly value: string;
  readonly source: string;
}

interface Setting {
  readonly input: unknown;
  readonly source: string;
}

type Settings = ReadonlyMap<string, Setting>;

/**
 * Reads the configuration. Flags override environment variables, which override the file. Empty variables and empty
 * keys of the file count as unset.
 *
 * @throws HubError `invalid`, listing every wrong value with its source and what is accepted; also for unknown keys,
 *   flags and, without {@link ConfigInputs.only}, `AGENTHUB_…` variables.
 */
export function loadConfig(inputs: ConfigInputs): LoadedConfig {
  const keys = configKeys();
  const flags = fromFlags(keys, inputs.flags);
  const env = fromEnv(keys, inputs.env);
  const { only } = inputs;
  const isNeeded = (key: string): boolean => only?.some((part) => `${key}.`.startsWith(`${part}.`)) ?? true;
  const needed = [FILE_ENV, ...keys.flatMap(({ key, env: names }) => (isNeeded(key) ? names : []))];
  const warnings = env.unknownNames.flatMap((name) => {
    const suggestion = closest(name, needed);
    const error = unknown('variable', name, suggestion);
    if (only === undefined) throw error;
    return suggestion === undefined ? [] : error.message;
  });
  const path = inputs.file ?? flags.file ?? env.file;
  const file = path === undefined ? new Map<string, Setting>() : fromFile(keys, expandHome(path));
  const given = [...file, ...env.settings, ...flags.settings].filter(([key]) => isNeeded(key));
  const settings = splitBrokerAddress(new Map(given));
  const { memoryBytes = containerMemory() ?? totalmem(), cores = availableParallelism() } = inputs;
  const config = check(keys, settings, configSchema(memoryBytes, cores));
  const sources = keys.map(({ key }) => [key, settings.get(key)?.source ?? 'default'] as const);
  const highWater = keys.find(({ key }) => key === 'limits.memoryHighWaterBytes')!;
  const highWaterPercent = percentIn(settings.get(highWater.key)?.input ?? highWater.default);
  return { config, sources: Object.fromEntries(sources), warnings, highWaterPercent };
}

/** All keys with their values and sources, ready to print. */
export function configRows({ config, sources }: LoadedConfig): readonly ConfigRow[] {
  return configKeys().map(({ key, kind }) => {
    const value = key.split('.').reduce<unknown>(member, config);
    return {
      key,
      value: value === undefined ? '' : kind.format(value as never),
      source: sources[key] ?? 'default',
    };
  });
}

function check(
  keys: readonly ConfigKey[],
  settings: Settings,
  schema: ReturnType<typeof configSchema>,
): Config {
  const nested: Record<string, unknown> = {};
  for (const [key, { input }] of settings) {
    const [first = '', second] = key.split('.');
    if (second === undefined) nested[first] = input;
    else nested[first] = { ...(nested[first] as object | undefined), [second]: input };
  }
  const result = schema.safeParse(nested);
  if (result.success) return result.data;
  const problems = result.error.issues.map(({ path, message }) => {
    const key = path.join('.');
    const setting = settings.get(key);
    if (setting === undefined) return { field: key, text: `${key} ${message}` };
    const secret = keys.some((known) => known.key === key && known.kind.secret);
    const value = quoted(setting.input, secret);
    return {
      field: sourceName(key, setting.source),
      text: `${key}: ${value} (${setting.source}) ${message}`,
    };
  });
  throw new HubError('invalid', problems.map(({ text }) => text).join('\n'), {
    field: problems[0]?.field ?? '',
  });
}

/** A refused value, for an error message. The content of a map is left out, because it may include a password. */
function quoted(input: unknown, secret: boolean): string {
  if (![input].flat().every((item) => item === null || isScalar(item)))
    return Array.isArray(input) ? 'a list of maps or lists' : 'a map';
  return secret ? 'the value' : redactUrl(JSON.stringify(input));
}

function fromFlags(keys: readonly ConfigKey[], flags: Readonly<Record<string, unknown>>) {
  const byFlag = new Map(keys.flatMap(({ key, flags: names }) => names.map((name) => [name, key] as const)));
  const settings = new Map<string, Setting>();
  let file: string | undefined;
  for (const [given, input] of Object.entries(flags)) {
    const name = given.replaceAll(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
    if (input === undefined) continue;
    const key = byFlag.get(name);
    if (name === BROKER_FLAG && typeof input === 'string') {
      const part = /^\s*:\d+\s*$/.test(input) ? 'client.port' : 'client.host';
      if (input.trim() !== '') settings.set(part, { input, source: `flag --${name}` });
    } else if (key !== undefined) settings.set(key, { input, source: `flag --${name}` });
    else if (name === FILE_FLAG && typeof input === 'string') file = input;
    else {
      const suggestion = closest(name, byFlag.keys());
      throw unknown('flag', `--${name}`, suggestion === undefined ? suggestion : `--${suggestion}`);
    }
  }
  return { settings, file };
}

/** If `client.host` is a single address with a port, moves that port to `client.port`, unless `--broker :port` set it. */
function splitBrokerAddress(settings: Settings): Settings {
  const { input, source = '' } = settings.get('client.host') ?? {};
  const { host, port } = typeof input === 'string' ? hostAndPortOf(input) : {};
  if (host === undefined) return settings;
  const split = new Map(settings).set('client.host', { input: host, source });
  const isPortFlag = settings.get('client.port')?.source.startsWith('flag ') === true;
  return port === undefined || isPortFlag ? split : split.set('client.port', { input: port, source });
}

/** The parts of a single address. None for a list, a gRPC target, or a wrong address, which `brokerTargets` reports. */
function hostAndPortOf(address: string): { readonly host?: string; readonly port?: string } {
  const NO_PORT = 0;
  let targets: string;
  try {
    targets = parseBrokerAddresses(address, 'client.host', NO_PORT).join(',');
  } catch {
    return {};
  }
  const [, ipv6, host = ipv6, port = ''] = /^(?:\[([^\]]+)\]|([^:]+)):(\d+)$/.exec(targets) ?? [];
  if (host === undefined) return {};
  return Number(port) === NO_PORT ? { host } : { host, port };
}

function fromEnv(keys: readonly ConfigKey[], env: ConfigInputs['env']) {
  const settings = new Map<string, Setting>();
  const isSet = (name: string): boolean => envValue(env, name) !== undefined && !SERVICE_LINK.test(name);
  for (const { key, env: names } of keys) {
    const name = names.find(isSet);
    if (name === undefined) continue;
    settings.set(key, { input: inputOf(name, envValue(env, name)!), source: `env ${name}` });
  }
  const known = new Set([FILE_ENV, ...LAUNCHER_ENV, ...keys.flatMap(({ env: names }) => names)]);
  const unknownNames = Object.keys(env).filter(
    (name) => name.startsWith(ENV_PREFIX) && !known.has(name) && isSet(name),
  );
  return { settings, unknownNames, file: envValue(env, FILE_ENV) };
}

/**
 * The value of a variable. OTEL_EXPORTER_OTLP_ENDPOINT is for all signals, and traces have their own path below it.
 * https://opentelemetry.io/docs/specs/otel/protocol/exporter/#endpoint-urls-for-otlphttp
 */
function inputOf(name: string, value: string): string {
  const hasPath = /^https?:\/\/[^/]+\/[^/]/i.test(value);
  if (name !== 'OTEL_EXPORTER_OTLP_ENDPOINT' || !hasPath || value.endsWith(TRACES)) return value;
  return value.replace(/\/*$/, TRACES);
}

const TRACES = '/v1/traces';

/**
 * The variables that Kubernetes sets in every container for each Service of the namespace. `envValue` recognizes the
 * remaining one by its value: AGENTHUB_GRPC_PORT=tcp://10.0.0.7:50051.
 * https://kubernetes.io/docs/tutorials/services/connect-applications-service/#environment-variables
 */
const SERVICE_LINK = /_SERVICE_(HOST|PORT(_[A-Z0-9_]+)?)$|_PORT_\d+_(TCP|UDP|SCTP)(_(PROTO|PORT|ADDR))?$/;

function fromFile(keys: readonly ConfigKey[], path: string): Map<string, Setting> {
  const source = `file ${path}`;
  const known = new Map(keys.map(({ key, kind }) => [key, kind]));
  const settings = new Map<string, Setting>();
  const walk = (prefix: string, node: unknown, written: unknown): void => {
    // YAML reads `{ port:6000 }` as a key without a value.
    if (prefix.includes(':')) throw malformed(prefix.replace(/:.*/s, ''), source, 'has no value');
    if (node === null || node === undefined) return;
    const kind = known.get(prefix);
    if (kind !== undefined) {
      // Prefer the written text, so that a password such as 0123 stays a string. Some number formats need YAML's
      // parser, but that reads 100.000 as 100.
      const needsParser = kind.parse(written) === undefined && separatorMistake(written) === undefined;
      const input = needsParser ? node : written;
      settings.set(prefix, { input, source });
    } else if (typeof node === 'object' && !Array.isArray(node)) {
      for (const [name, inner] of Object.entries(node))
        walk(prefix === '' ? name : `${prefix}.${name}`, inner, member(written, name));
    } else if (prefix === '') {
      throw new HubError(
        'invalid',
        `${source} must be a map of keys and values, as in: grpc: { port: 50051 }`,
      );
    } else if (keys.some(({ key }) => key.startsWith(`${prefix}.`))) {
      throw malformed(prefix, source, 'must be a map of keys and values');
    } else {
      throw unknown('key', prefix, closest(prefix, known.keys()), ` in ${source}`);
    }
  };
  const content = readText(path, `the configuration ${source}`);
  walk('', documentIn(content, source), writtenIn(content));
  return settings;
}

function malformed(key: string, source: string, problem: string): HubError {
  const message = `${key} in ${source} ${problem}; write "key: value", with an ordinary space after the colon`;
  return new HubError('invalid', message, { field: key });
}

/** The keys that were removed, also as variables and flags. A similar key is no replacement for them. */
export const REMOVED_KEY = /grpc.(max.?(resets|pings).?per.?second|penalty.?ms)$/i;

function unknown(what: string, name: string, suggestion: string | undefined, where = ''): HubError {
  if (REMOVED_KEY.test(name))
    return new HubError('invalid', `the ${what} ${name}${where} had no effect, and is gone; remove it`, {
      field: name,
    });
  const advice =
    what === 'variable'
      ? 'unset it, then see all settings with: agenthub config show'
      : 'see all with: agenthub config show';
  const hint = suggestion === undefined ? advice : `did you mean ${suggestion}?`;
  return new HubError('invalid', `unknown ${what} ${name}${where}; ${hint}`, { field: name });
}

/** The name of a key as the user gave it: a variable, a flag, or the key itself. */
export function sourceName(key: string, source: string): string {
  return source.startsWith('file ') ? key : (source.split(' ')[1] ?? key);
}

function member(object: unknown, name: string): unknown {
  return (object as Readonly<Record<string, unknown>> | undefined)?.[name];
}
