import { z } from 'zod';
import { configSchema } from './schema.ts';
import type { AnyKind } from './kinds.ts';

/** Everything about a configuration key except its value. */
export interface ConfigKey {
  /** Path in a configuration file, such as `grpc.port`. */
  readonly key: string;
  /** Environment variables, in order of precedence. */
  readonly env: readonly string[];
  /** Flags without dashes. The first is derived from the key, the others are short forms. Clients have only these. */
  readonly flags: readonly string[];
  /** Default value in its written form; empty if there is none. */
  readonly default: string;
  readonly kind: AnyKind;
  readonly description: string;
}

/** A section of the configuration. The one without a name holds the keys at the top level. */
export interface ConfigSection {
  readonly name: string;
  readonly description: string;
  readonly keys: readonly ConfigKey[];
}

/** Environment variable for the path of the configuration file, like `--config`. */
export const FILE_ENV = 'AGENTHUB_CONFIG';

/** Variables that configure nothing: the SDKs find this program with the first, and packages/server Node with the second. */
export const LAUNCHER_ENV = ['AGENTHUB_COMMAND', 'AGENTHUB_NODE'];

/** Flag for the path of the configuration file. */
export const FILE_FLAG = 'config';

/** Flag for both the host and the port of the broker that a client connects to. */
export const BROKER_FLAG = 'broker';

/** Prefix of our environment variables. */
export const ENV_PREFIX = 'AGENTHUB_';

/** Sets `cluster.featureLevel`. The operator pins the level with this variable. */
export const FEATURE_LEVEL_ENV = 'BROKER_FEATURE_LEVEL';

/** Further variables. Most are those of the Go AgentHub, which existing deployments may still set. */
const ENV_ALIASES: Readonly<Record<string, readonly string[]>> = {
  'cluster.featureLevel': [FEATURE_LEVEL_ENV],
  'http.port': ['BROKER_HEALTH_PORT'],
  'service.version': ['SERVICE_VERSION'],
  'service.environment': ['ENVIRONMENT'],
  'log.level': ['LOG_LEVEL'],
  'tracing.endpoint': [
    'OTEL_EXPORTER_OTLP_TRACES_ENDPOINT',
    'OTEL_EXPORTER_OTLP_ENDPOINT',
    'JAEGER_ENDPOINT',
  ],
  'client.host': ['AGENTHUB_BROKER_ADDR'],
  'client.port': ['AGENTHUB_BROKER_PORT'],
};

const FLAG_ALIASES: Readonly<Record<string, readonly string[]>> = {
  'grpc.port': ['port'],
  'data.sync': ['sync'],
};

let described: readonly ConfigSection[] | undefined;

/** All configuration keys by section, derived from the schema. */
export function describeConfig(): readonly ConfigSection[] {
  // A command asks several times, and building the schema is slow.
  return (described ??= describeSections());
}

function describeSections(): readonly ConfigSection[] {
  const top: ConfigKey[] = [];
  const sections: ConfigSection[] = [];
  for (const [name, part] of Object.entries(configSchema(0).shape)) {
    const inner = part instanceof z.ZodPrefault ? part.def.innerType : part;
    if (inner instanceof z.ZodObject) {
      const keys = Object.entries<z.core.$ZodType>(inner.shape).map(([leaf, schema]) =>
        describeKey(`${name}.${leaf}`, schema),
      );
      sections.push({ name, description: part.description ?? '', keys });
    } else {
      top.push(describeKey(name, part));
    }
  }
  return [{ name: '', description: 'Top-level keys.', keys: top }, ...sections];
}

/** All configuration keys. */
export function configKeys(): readonly ConfigKey[] {
  return describeConfig().flatMap((section) => section.keys);
}

function describeKey(key: string, schema: z.core.$ZodType): ConfigKey {
  const meta = z.globalRegistry.get(schema);
  if (meta?.kind === undefined) throw new TypeError(`${key} has no kind`);
  return {
    key,
    env: [ENV_PREFIX + words(key).join('_').toUpperCase(), ...(ENV_ALIASES[key] ?? [])],
    flags: flagsOf(key),
    default: schema instanceof z.ZodPrefault ? String(schema.def.defaultValue) : '',
    kind: meta.kind,
    description: meta.description ?? '',
  };
}

function flagsOf(key: string): readonly string[] {
  if (key === 'client.host' || key === 'client.port') return [BROKER_FLAG];
  const [section, ...rest] = words(key);
  return section === 'client' ? [rest.join('-')] : [words(key).join('-'), ...(FLAG_ALIASES[key] ?? [])];
}

/** `grpc.maxMessageBytes` → grpc, max, message, bytes. */
function words(key: string): readonly string[] {
  return key.split(/\.|(?=[A-Z])/).map((word) => word.toLowerCase());
}
