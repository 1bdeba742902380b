/**
 * One worker program in every SDK and mode of `agenthub work`. It runs two tasks of the mailbox `jobs` at a time.
 *
 * The handler emits "started ", and waits for the file that the payload names. Then it emits the result of a sub-task for
 * `helper`, and returns all its output. The task with the id `stubborn` ignores aborts, and `offline` has no sub-task.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { TestA2aServer } from '../../support/a2a/server.ts';
import { COMPILED } from '../../support/brokers/serve.ts';
import { until } from '../../support/inbox.ts';
import { buildGoProgram } from '../../support/clients/go-build.ts';
import { preparePython } from '../../support/clients/python.ts';
import type { Command } from '../sdk/driver.ts';

const HERE = import.meta.dirname;
const ROOT = join(HERE, '../../..');
const CLI = join(ROOT, 'agenthub');

const SCRIPT = `
  gate=$(cat)
  if [ "$TASK_ID" = stubborn ]; then trap '' TERM; fi
  printf 'started '
  until [ -e "$gate" ] || [ ! -d "\${gate%/*}" ]; do sleep 0.05; done
  [ "$TASK_ID" = stubborn ] || [ "$TASK_ID" = offline ] ||
    printf %s "$('${CLI}' task publish helper x --wait --parent "$TASK_ID" --parent-mailbox "$TASK_MAILBOX")"`;

/** A form of the worker program. */
export interface WorkerProgram {
  readonly name: string;
  /** Whether the handler can't ignore an abort, so that no delivered task ever waits for a slot. */
  readonly alwaysStops?: boolean;
  /** Whether the variables `STEPS` and `PARENTS` select the handlers that steps.ts and parents.ts describe. */
  readonly hasSteps?: boolean;
  /** Prepares the command for a grace period in seconds. */
  prepare(graceS: number, resources: AsyncDisposableStack): Command | Promise<Command>;
}

export const WORKERS: readonly WorkerProgram[] = [
  {
    name: 'TypeScript',
    hasSteps: true,
    prepare: (graceS) => ({
      program: process.execPath,
      args: [join(HERE, 'typescript/main.ts'), `${graceS}`],
      env: { NODE_COMPILE_CACHE: COMPILED },
    }),
  },
  { name: 'Python with threads', hasSteps: true, prepare: (graceS) => python('with_threads.py', graceS) },
  { name: 'Python with asyncio', hasSteps: true, prepare: (graceS) => python('with_asyncio.py', graceS) },
  {
    name: 'Go',
    hasSteps: true,
    prepare: async (graceS) => ({ program: await (goProgram ??= buildGo()), args: [`${graceS}`] }),
  },
  { name: 'agenthub work --exec', prepare: (graceS) => work(graceS, '--stream', '--exec', SCRIPT) },
  {
    name: 'agenthub work --a2a',
    alwaysStops: true,
    prepare: async (graceS, resources) => work(graceS, '--a2a', await startA2aServer(resources)),
  },
];

/** A Python app, whose handler returns at once. */
export const APP: WorkerProgram = {
  name: 'agenthub run',
  async prepare(graceS) {
    const args = ['-B', '-m', 'agenthub', 'run', join(HERE, 'python/app.py'), '--grace', `${graceS}s`];
    return { ...(await python('app.py', graceS)), args };
  },
};

let goProgram: Promise<string> | undefined;
let pythonEnvironment: ReturnType<typeof preparePython> | undefined;

async function python(file: string, graceS: number): Promise<Command> {
  const { path, env } = await (pythonEnvironment ??= preparePython());
  return {
    program: path,
    args: ['-B', join(HERE, 'python', file), `${graceS}`],
    env: { PYTHONPATH: env['PYTHONPATH'] },
  };
}

async function buildGo(): Promise<string> {
  const program = join(ROOT, 'node_modules/.cache/shutdown-worker');
  await buildGoProgram(join(HERE, 'go/main.go'), program);
  return program;
}

function work(graceS: number, ...flags: string[]): Command {
  const args = ['work', 'jobs', '--concurrency', '2', '--grace', `${graceS * 1000}ms`, ...flags];
  return { program: CLI, args, env: { PATH: process.env['PATH'] } };
}

/** Returns the server's URL. An A2A server has no sub-tasks, so the agent answers for the helper. */
async function startA2aServer(resources: AsyncDisposableStack): Promise<string> {
  const server = new TestA2aServer(async (turn) => {
    turn.begin();
    turn.artifact('answer', 'started ');
    await until(() => resources.disposed || existsSync(String(turn.value)));
    turn.artifact('answer', 'helped', { append: true, lastChunk: true });
    turn.status('COMPLETED');
  });
  return resources.use(await server.start()).url;
}
