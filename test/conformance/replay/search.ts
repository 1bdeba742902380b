/** Runs random cases outside jest. It continues after a failure, shrinks it, and prints the command that repeats it. */
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { parseArgs } from 'node:util';
import { configSchema } from '../../../src/config/schema.ts';
import { startServer } from '../../../src/server/server.ts';
import { silent } from '../../../src/std/logger.ts';
import { ROOT } from '../../suites.ts';
import { HandlerWorld } from '../../support/sim/handlers/world.ts';
import type { Case } from './cases.ts';
import { GENERATORS, planOf } from './cases.ts';
import type { Dialect } from './generator.ts';
import type { Interpreter } from './interpreters.ts';
import { INTERPRETERS } from './interpreters.ts';
import { startRig } from './process-rig.ts';
import { shrink } from './shrink.ts';
import type { Trial } from './trial.ts';

const USAGE = `usage: search.ts SDK GENERATOR [--seeds 1-] [--seconds 60] [--shrink-seconds 20] [--task-seconds 300]
       search.ts SDK CASE.json [--trace]
SDK: virtual (TypeScript on virtual time), typescript, asyncio, threads or go. GENERATOR: unchanged or changes.`;
const SDKS: Record<string, Interpreter> = {
  typescript: INTERPRETERS.TypeScript,
  asyncio: INTERPRETERS['Python with asyncio'],
  threads: INTERPRETERS['Python with threads'],
  go: INTERPRETERS.Go,
};
const FAILED_CASES = join(ROOT, '.tools/failed-runs/handlers');

/** On virtual time, the seed fixes the timing. */
interface SeededCase extends Case {
  readonly seed: number;
}

interface Runner {
  readonly dialect: Dialect;
  readonly concurrency: number;
  run(one: SeededCase): Promise<Trial>;
  close(): Promise<void>;
}

function virtualRunner(traces: boolean): Runner {
  async function run(one: SeededCase): Promise<Trial> {
    const world = new HandlerWorld(one.seed, traces ? console.log : undefined);
    let trial!: Trial;
    await world.run(async () => void (trial = await world.rig.run(planOf(one))));
    return trial;
  }
  return { dialect: INTERPRETERS.TypeScript, concurrency: 1, run, close: () => Promise.resolve() };
}

async function realRunner(interpreter: Interpreter): Promise<Runner> {
  const dir = mkdtempSync(join(tmpdir(), 'agenthub-search-'));
  const config = configSchema(8 * 2 ** 30).parse({
    ...{ shards: 4, grpc: { port: 0 }, http: { port: 0 }, data: { log: 'memory', dir } },
    delivery: { backoffInitialMs: '1ms', backoffMaxMs: '5ms' },
    stop: { deadlineMs: '300ms', callsMs: '300ms' },
  });
  const server = await startServer(config, silent);
  const started = await startRig(
    server.grpcPort,
    await interpreter.prepare(dir),
    1000 * Number(options['task-seconds']),
  );
  async function close(): Promise<void> {
    await started.close();
    await server.stop();
    rmSync(dir, { recursive: true, force: true });
  }
  return { dialect: interpreter, concurrency: 12, run: (one) => started.rig.run(planOf(one)), close };
}

/** The first violation without its paths, names and numbers. */
function symptomOf({ violations }: Trial): string | undefined {
  return violations[0]?.replace(/"[^"]*"|\S*\d\S*/g, '…');
}

async function search(runner: Runner, generator: keyof typeof GENERATORS): Promise<number> {
  const [first, last = first] = options.seeds.split('-').map((seed) => Number(seed || Infinity)) as [
    number,
    number?,
  ];
  const start = Date.now();
  const failures: [SeededCase, Trial][] = [];
  let [next, successes, holds] = [first, 0, 0];
  async function work(): Promise<void> {
    while (next <= last && Date.now() - start < 1000 * Number(options.seconds)) {
      const one = { seed: next, ...GENERATORS[generator](next++, runner.dialect) };
      const trial = await runner.run(one);
      if (trial.evidence.lastRun > 0) successes++;
      if (trial.evidence.warnings.some((warning) => warning.startsWith('held:'))) holds++;
      if (trial.violations.length === 0) continue;
      console.log(`seed ${one.seed}: ${trial.violations[0]}`);
      failures.push([one, trial]);
    }
  }
  await Promise.all(Array.from({ length: runner.concurrency }, work));
  const perMinute = Math.round(((next - first) * 60_000) / (Date.now() - start));
  console.log(
    `seeds ${first}-${next - 1}, ${perMinute} a minute: ${successes} tasks succeeded, ${holds} were held, ${failures.length} broke a rule`,
  );
  const end = Date.now() + 1000 * Number(options['shrink-seconds']);
  // One case of each symptom comes first, and is printed even if there is no time to shrink it.
  const groups = [...Map.groupBy(failures, ([, trial]) => symptomOf(trial)).values()];
  const [firsts, others] = [groups.map((group) => group[0]!), groups.flatMap((group) => group.slice(1))];
  const nextFailure = () => firsts.shift() ?? (Date.now() < end ? others.shift() : undefined);
  async function shrinkAll(): Promise<void> {
    for (let failure; (failure = nextFailure());) await report(runner, ...failure, end);
  }
  await Promise.all(Array.from({ length: runner.concurrency }, shrinkAll));
  return failures.length;
}

async function report(runner: Runner, failing: SeededCase, found: Trial, end: number): Promise<void> {
  const { seed } = failing;
  let shown = found;
  async function fails(candidate: Case): Promise<boolean> {
    const trial = await runner.run({ ...candidate, seed });
    if (symptomOf(trial) === symptomOf(found)) shown = trial;
    return shown === trial;
  }
  const smallest = await shrink(failing, fails, () => Date.now() < end);
  const file = join(FAILED_CASES, `${sdk}-${what}-${seed}.json`);
  mkdirSync(FAILED_CASES, { recursive: true });
  writeFileSync(file, JSON.stringify(smallest));
  const command = `node ${relative('.', import.meta.filename)} ${sdk} ${relative('.', file)}`;
  console.log(`\nseed ${seed}, shrunk; repeat it with ${command}\n${shown.report()}`);
}

async function repeat(runner: Runner): Promise<number> {
  const trial = await runner.run(JSON.parse(readFileSync(what, 'utf8')) as SeededCase);
  console.log(trial.report());
  return trial.violations.length;
}

const { positionals, values: options } = parseArgs({
  allowPositionals: true,
  options: {
    seeds: { type: 'string', default: '1-' },
    seconds: { type: 'string', default: '60' },
    'shrink-seconds': { type: 'string', default: '20' },
    // A hold may take a minute.
    'task-seconds': { type: 'string', default: '300' },
    trace: { type: 'boolean', default: false },
  },
});
const [sdk = '', what = ''] = positionals;
const isGenerator = Object.hasOwn(GENERATORS, what);
if (!(sdk === 'virtual' || Object.hasOwn(SDKS, sdk)) || !(isGenerator || what.endsWith('.json'))) {
  console.error(USAGE);
  process.exit(2);
}
const chosen = sdk === 'virtual' ? virtualRunner(options.trace) : await realRunner(SDKS[sdk]!);
const failed = await (isGenerator ? search(chosen, what as keyof typeof GENERATORS) : repeat(chosen));
await chosen.close();
process.exit(failed === 0 ? 0 : 1);
