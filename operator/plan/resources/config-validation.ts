import { stringify } from 'yaml';
import { writtenIn } from '../../../src/config/document.ts';
import { configKeys } from '../../../src/config/keys.ts';
import { REMOVED_KEY } from '../../../src/config/load.ts';
import { configSchema } from '../../../src/config/schema.ts';
import { closest } from '../../../src/std/did-you-mean.ts';
import { UNCHECKED_CONFIG } from '../context.ts';
import type { Context } from '../context.ts';
import type { PodView } from '../pod-view.ts';
import { brokerConfig, configDocument } from './broker-config.ts';
import type { Blocker } from '../status/conditions.ts';

type Document = Readonly<Record<string, unknown>>;

/** A validation error for one configuration key. */
interface ConfigError {
  readonly key: string;
  readonly problem: string;
}

const KINDS = new Map(configKeys().map(({ key, kind }) => [key, kind]));
/** The amount of memory only scales percentages, so it does not decide whether a configuration is valid. */
const SCHEMA = configSchema(2 ** 30);
/** The maximum number of errors in the message. */
const MAX_ERRORS = 5;

/**
 * Validates the brokers' configuration with their own schema, so that no broker is drained for a replacement that
 * cannot start. Returns at most one blocker.
 *
 * The brokers may be newer than the operator and accept more than this schema. So a configuration counts as valid if a
 * ready broker runs with it, and the annotation {@link UNCHECKED_CONFIG} exempts single keys.
 *
 * @param pods the brokers whose images stay, by pool name
 */
export function invalidConfig(
  context: Context,
  pods: Readonly<Record<string, readonly PodView[]>>,
): readonly Blocker[] {
  const { spec, metadata } = context.cluster;
  const unchecked = (metadata.annotations[UNCHECKED_CONFIG] ?? '').split(/[\s,]+/);
  const errors = spec.pools
    .filter((pool) => {
      const { name } = brokerConfig(context, pool).metadata;
      return !pods[pool.name]?.some(({ ready, configMaps }) => ready && configMaps.includes(name));
    })
    .flatMap((pool) => errorsIn(configDocument(context, pool)))
    .filter(({ key }) => !unchecked.includes(key));
  if (errors.length === 0) return [];
  const texts = errors.map(({ key, problem }) => {
    const isInSpec = Object.hasOwn(spec.config, key.split('.')[0]!);
    return `${isInSpec ? 'spec.config.' : 'the broker configuration key '}${key} ${problem}`;
  });
  const message =
    `${[...new Set(texts)].slice(0, MAX_ERRORS).join('; ')}. No pod is added, removed or replaced until this is fixed. ` +
    `If the broker image is newer than the operator and accepts the key, list it in the annotation ${UNCHECKED_CONFIG}`;
  return [{ reason: 'InvalidConfig', message }];
}

/** The errors that a broker would report for this configuration file. */
function errorsIn(document: Document): readonly ConfigError[] {
  const errors: ConfigError[] = [];
  const sections: Record<string, unknown> = {};
  const written = new Map(settingsOf(writtenIn(stringify(document)) as Document));
  for (const [key, value] of settingsOf(document)) {
    const kind = KINDS.get(key);
    if (kind === undefined) {
      errors.push({ key, problem: unknownKey(key) });
      continue;
    }
    // Brokers prefer the text in the file to its YAML type, so `version: 1.0` is a valid string.
    const input = kind.parse(written.get(key)) === undefined ? value : written.get(key);
    const [section = '', name] = key.split('.');
    sections[section] = name === undefined ? input : { ...(sections[section] as Document), [name]: input };
  }
  const issues = SCHEMA.safeParse(sections).error?.issues ?? [];
  return [...errors, ...issues.map(({ path, message }) => ({ key: path.join('.'), problem: message }))];
}

function unknownKey(key: string): string {
  if (REMOVED_KEY.test(key)) return 'had no effect, and is gone; remove it';
  const near = closest(key, KINDS.keys());
  return `is an unknown key${near === undefined ? '' : ` (did you mean ${near}?)`}`;
}

/** The values in a document, by their dotted keys. */
function* settingsOf(document: Document, prefix = ''): Generator<readonly [string, unknown]> {
  for (const [name, value] of Object.entries(document)) {
    const key = prefix + name;
    if (value === null || value === undefined) continue;
    if (KINDS.has(key) || typeof value !== 'object' || Array.isArray(value)) yield [key, value];
    else yield* settingsOf(value as Document, `${key}.`);
  }
}
