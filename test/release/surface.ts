/**
 * Describes the public surface of a version as lists of facts, such as `agenthub task list --state <value>`. A later
 * version is compatible if it has every fact of an earlier one.
 */
import { globSync } from 'node:fs';
import { join } from 'node:path';
import { parse } from 'yaml';
import type { BrokerProcess } from './sandbox.ts';
import { Sandbox } from './sandbox.ts';
import type { Version } from './versions.ts';

/** The facts of `released` that `current` lacks. Throws if there are none to compare, as after a change of format. */
export function removed(released: readonly string[], current: readonly string[]): string[] {
  if (released.length === 0) throw new Error('found nothing to compare in the release');
  return [...new Set(released).difference(new Set(current))];
}

/** The facts whose name appears in the manual of their version. Programs may rely only on those. */
export function documented(version: Version, facts: readonly string[], nameOf: RegExp): string[] {
  const pages = globSync('{README.md,docs/**/*.md}', { cwd: version.path() });
  const words = new Set(pages.flatMap((page) => version.read(page).match(/\w+/g) ?? []));
  return facts.filter((fact) => words.has(nameOf.exec(fact)?.[0] ?? ''));
}

/** Commands, aliases, flags and numbers of arguments. */
export async function commands(version: Version): Promise<string[]> {
  await using sandbox = new Sandbox();
  const lines = await sandbox.run('node', join(import.meta.dirname, 'command-tree/main.ts'), version.cli);
  return lines.trim().split('\n');
}

/** Configuration keys with their flags and variables, from the reference that is generated from the schema. */
export function configuration(version: Version): string[] {
  return tableRows(version.read('docs/reference/configuration.md')).flatMap(([key = '', ...cells]) =>
    codeSpans(cells.at(-1)).map((name) => `${key} is set by ${name}`),
  );
}

/** Metrics of broker and operator with their labels, from the reference that is generated from the metric tables. */
export function declaredMetrics(version: Version): string[] {
  return tableRows(version.read('docs/reference/metrics.md')).flatMap(([name = '', , labels]) => [
    name,
    ...codeSpans(labels).map((label) => `${name} has the label ${label}`),
  ]);
}

/** Series that a running broker exports, with their labels. */
export async function exportedMetrics({ http }: BrokerProcess): Promise<string[]> {
  const text = await (await fetch(`http://${http}/metrics`)).text();
  // Which series the Node.js runtime has depends on what it has done so far, such as garbage collections.
  return [...text.matchAll(/^(agenthub_\w+)(\{.*\})? /gm)].flatMap(([, name = '', labels = '']) => [
    name,
    ...(labels.match(/\w+(?==")/g) ?? []).map((label) => `${name} has the label ${label}`),
  ]);
}

/** The HTTP paths of a running broker, which lists them when it is asked for an unknown one. */
export async function httpPaths({ http }: BrokerProcess): Promise<string[]> {
  const text = await (await fetch(`http://${http}/unknown`)).text();
  return text.match(/(?<= )\/[\w/-]+/g) ?? [];
}

/** The methods that a running broker allows on those paths, and the status and JSON fields of each `GET`. */
export async function httpRoutes({ http }: BrokerProcess, paths: readonly string[]): Promise<string[]> {
  const facts: string[] = [];
  for (const path of paths) {
    const { headers } = await fetch(`http://${http}${path}`, { method: 'OPTIONS' });
    facts.push(...(headers.get('allow')?.split(', ') ?? []).map((method) => `${method} ${path}`));
    const response = await fetch(`http://${http}${path}`);
    facts.push(`GET ${path} answers ${response.status}`);
    const isJson = response.headers.get('content-type')?.includes('json');
    facts.push(...jsonFields(isJson ? await response.json() : undefined, `GET ${path} has `));
  }
  return facts;
}

/** The operations of a running broker's HTTP API with their parameters, and the fields of its documents. */
export async function httpApi({ http }: BrokerProcess): Promise<string[]> {
  const { paths, components } = (await (await fetch(`http://${http}/v1/openapi.json`)).json()) as OpenApi;
  const operations = Object.entries(paths).flatMap(([path, methods]) =>
    Object.entries(methods).flatMap(([method, { parameters = [] }]) => {
      const operation = `${method.toUpperCase()} ${path}`;
      return [
        operation,
        ...parameters.flatMap(({ name, required, schema }) => [
          ...(required ? [] : [`${operation} does not require ${name}`]),
          ...schemaFields(schema, `${operation} takes ${name}`),
        ]),
      ];
    }),
  );
  const documents = Object.entries(components.schemas).flatMap(([name, schema]) =>
    schemaFields(schema, name),
  );
  return [...operations, ...documents];
}

/** Values of the Helm chart, from the schema that Helm enforces. */
export function chartValues(version: Version): string[] {
  return schemaFields(JSON.parse(version.read('charts/agenthub/values.schema.json')) as Schema, 'values');
}

/** Fields of every served version of the CRD. */
export function crdFields(version: Version): string[] {
  const { spec } = parse(version.read('crds/brokerclusters.agenthub.io.yaml')) as Crd;
  return spec.versions
    .filter(({ served }) => served)
    .flatMap(({ name, schema }) => schemaFields(schema.openAPIV3Schema, `${spec.group}/${name}`));
}

interface Schema {
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly additionalProperties?: Schema | boolean;
  readonly items?: Schema;
  readonly required?: readonly string[];
  readonly enum?: readonly unknown[];
}

interface OpenApi {
  readonly paths: Record<
    string,
    Record<string, { parameters?: readonly { name: string; required?: boolean; schema: Schema }[] }>
  >;
  readonly components: { readonly schemas: Readonly<Record<string, Schema>> };
}

interface Crd {
  readonly spec: {
    readonly group: string;
    readonly versions: readonly { name: string; served: boolean; schema: { openAPIV3Schema: Schema } }[];
  };
}

function schemaFields(schema: Schema, path: string): string[] {
  const { properties = {}, additionalProperties, items, required = [], enum: values = [] } = schema;
  return [
    path,
    ...values.map((value) => `${path} may be ${JSON.stringify(value)}`),
    ...(items ? schemaFields(items, `${path}[]`) : []),
    ...(typeof additionalProperties === 'object' ? schemaFields(additionalProperties, `${path}.*`) : []),
    ...Object.entries(properties).flatMap(([name, property]) => [
      ...(required.includes(name) ? [] : [`${path}.${name} is optional`]),
      ...schemaFields(property, `${path}.${name}`),
    ]),
  ];
}

function jsonFields(value: unknown, path: string): string[] {
  if (Array.isArray(value)) return value.flatMap((item) => jsonFields(item, `${path}[]`));
  if (typeof value !== 'object' || value === null) return [];
  return Object.entries(value).flatMap(([key, inner]) => [
    `${path}.${key}`,
    ...jsonFields(inner, `${path}.${key}`),
  ]);
}

/** The cells of each Markdown table row that starts with code. */
function tableRows(markdown: string): string[][] {
  const rows = markdown.match(/^\| `.*/gm) ?? [];
  return rows.map((row) =>
    row
      .split('|')
      .slice(1, -1)
      .map((cell) => cell.trim()),
  );
}

function codeSpans(cell = ''): string[] {
  return cell.match(/`[^`]+`/g) ?? [];
}
