import type { Mistake } from '../../../config/document.ts';
import { documentWithCounts, refuseMistakes } from '../../../config/document.ts';
import { spacingMistake } from '../../../config/globs.ts';
import { readText } from '../../../config/read-text.ts';
import { HubError } from '../../../std/errors.ts';
import { readRequestedRules } from '../../../wire/documents/cluster-documents.ts';
import { Admin } from '../../../wire/gen/agenthub/v1/admin_pb.ts';
import { writeRules } from '../../../wire/native/placement.ts';
import type { Cli } from '../../cli.ts';
import type { Command } from '../../command.ts';
import { placementView } from '../../output/placement.ts';

/** `agenthub placement set` */
export function addPlacementSet(placement: Command, cli: Cli): void {
  const command = placement
    .command('set')
    .description(
      'Replace the placement rules with those of a file (JSON or YAML). Tasks migrate to their new shards without downtime',
    )
    .argument(
      '<file>',
      'file with defaultPool, rules, and the version that they replace (default: the current one)',
    )
    .examples(
      ['agenthub placement set rules.yaml', 'use the rules in this file'],
      [
        "printf 'rules: [{pool: eu-west, region: eu-west}]' > rules.yaml",
        'an example: agents such as `planner@eu-west` are placed in the pool eu-west',
      ],
      [
        "printf 'rules: [{pool: default, taskTypes: ocr, spread: auto}]' > rules.yaml",
        'an example: the capability `ocr` gets one partition in each shard, so that all brokers can serve it',
      ],
    )
    .action(async (file: string) => {
      const document = read(file);
      using broker = cli.caller(command);
      const current = async () => (await broker.call(Admin.method.getPlacement, {})).placement!;
      const { version = (await current()).version } = document;
      const rules = readRequestedRules(JSON.stringify({ ...document, version: Number(version) }));
      const changed = (await broker.call(Admin.method.setPlacement, writeRules(rules))).placement!;
      const view = placementView(changed);
      const fields = { version: view.version, rules: view.rules.length, 'default pool': view.defaultPool };
      cli.output(command).item(view, fields);
    });
}

/** Reads the document, without the pools that `placement get` adds. */
function read(file: string): { version?: unknown } {
  const text = readText(file, file);
  const document = documentWithCounts(text, file);
  if (typeof document !== 'object' || document === null || Array.isArray(document)) {
    throw new HubError('invalid', `${file}: must be an object with the key "rules"`, { field: 'file' });
  }
  const { pools: _, ...rules } = document as { version?: unknown; pools?: unknown; rules?: unknown };
  if (Array.isArray(rules.rules)) refuseMistakes(text, file, rules.rules.flatMap(mistakesIn));
  return rules;
}

/** The globs of a rule that would match nothing. The schema refuses all other mistakes. */
function mistakesIn(rule: Readonly<Record<string, unknown>> | null, index: number): Mistake[] {
  return ['agents', 'taskTypes', 'region'].flatMap((key) => {
    const value = rule?.[key];
    if (typeof value !== 'string') return [];
    const problem = value.startsWith('type:')
      ? `write a capability without its prefix, as taskTypes: ${value.slice('type:'.length)}`
      : spacingMistake(value);
    return problem === undefined ? [] : { path: ['rules', index, key], value, problem };
  });
}
