/**
 * run-units.ts TARGET [--list] [TEXT...]: runs the units of `make e2e`, `make kube-test` or `make nightly` that have not passed
 * on this code. A text selects the units whose names contain it. `--list` only prints the remaining units.
 *
 * Variables: `PART=2/6` selects every sixth unit, `JOBS` is the number of units that run at the same time, and `NIGHTLY_SEED`
 * replaces the time as the seed of `make nightly`. With `CI` set, units that have passed run too.
 */
import { parseArgs } from 'node:util';
import { z } from 'zod';
import { ROOT } from '../test/suites.ts';
import { unitsOf } from '../test/units.ts';
import { remaining, resume } from './resume.ts';

const print = (line: string): void => void process.stdout.write(`${line}\n`);

function fail(message: string): never {
  process.stderr.write(`${message}\n`);
  process.exit(1);
}

const Variables = z.object({
  PART: z
    .string()
    .regex(/^\d+\/\d+$/, 'must be like 2/6')
    .transform((text) => text.split('/').map(Number) as [number, number])
    .refine(([part, parts]) => part >= 1 && part <= parts, 'must be like 2/6')
    .default([1, 1]),
  JOBS: z.coerce.number().int().positive().default(2),
  NIGHTLY_SEED: z.coerce
    .number()
    .int()
    .positive()
    .default(Math.floor(Date.now() / 1000)),
});
const { data: variables, error } = Variables.safeParse(process.env);
if (error) fail(z.prettifyError(error));
const {
  PART: [part, parts],
  JOBS: jobs,
  NIGHTLY_SEED: seed,
} = variables;

const { values, positionals } = parseArgs({ options: { list: { type: 'boolean' } }, allowPositionals: true });
const [name, ...texts] = positionals;
const target = z.enum(['e2e', 'kube-test', 'nightly']).parse(name);

const all = unitsOf(target, seed);
const unknown = texts.find((text) => !all.some((unit) => unit.name.includes(text)));
if (unknown !== undefined) fail(`No unit of make ${target} has "${unknown}" in its name.`);
const selected = all
  .filter((unit) => texts.length === 0 || texts.some((text) => unit.name.includes(text)))
  .filter((_, index) => index % parts === part - 1);

if (values.list) {
  for (const unit of remaining(selected, ROOT)) print(unit.name);
} else {
  const command = target === 'nightly' ? `make nightly NIGHTLY_SEED=${seed}` : `make ${target}`;
  const failed = await resume(selected, {
    root: ROOT,
    ignoresStamps: Boolean(process.env['CI']),
    jobs,
    print,
  });
  print(failed.length === 0 ? '\nAll selected units have passed.' : '\nThese units have failed:');
  for (const unit of failed) print(`  ${command} TESTS=${unit.name}`);
  print(`${remaining(all, ROOT).length} of all ${all.length} units remain. To continue: ${command}`);
  process.exitCode = failed.length === 0 ? 0 : 1;
}
