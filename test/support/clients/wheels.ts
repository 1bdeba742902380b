import { execFile } from 'node:child_process';
import { mkdirSync, readdirSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';

const run = promisify(execFile);

const ROOT = join(import.meta.dirname, '../../..');
const WHEELS = join(ROOT, '.tools/wheels');
/** The programs of the system that a {@link PythonUser} has. Node is not among them. */
const PROGRAMS = ['sh', 'bash', 'cat', 'env', 'git', 'tr', 'uname'];

/** A new virtual environment, as a user without Node has it. */
export interface PythonUser {
  /** The folder with `python`, `pip` and the commands of installed packages. */
  readonly bin: string;
  /** The variables of a shell in which the environment is active. None of them configures AgentHub. */
  readonly env: NodeJS.ProcessEnv;
  /** Runs a program on that `PATH`, and resolves with its standard output. Rejects if the program fails. */
  run(program: string, ...args: string[]): Promise<string>;
}

/** Builds the wheels of `make packages`, unless they are up to date. Resolves with their paths. */
export async function buildWheels(): Promise<{ readonly client: string; readonly server: string }> {
  await run('make', ['.tools/wheels/built'], { cwd: ROOT });
  const paths = readdirSync(WHEELS).map((name) => join(WHEELS, name));
  const wheel = (kind: string) => paths.find((path) => path.includes(`agenthub_broker_${kind}-`))!;
  return { client: wheel('client'), server: wheel('server') };
}

/** Creates an empty virtual environment in `folder`, which is also the working directory of its programs. */
export async function newPythonUser(folder: string): Promise<PythonUser> {
  const [bin, system] = [join(folder, '.venv/bin'), join(folder, '.system')];
  await run('python3', ['-m', 'venv', join(folder, '.venv')]);
  mkdirSync(system);
  for (const name of PROGRAMS) symlinkSync((await run('which', [name])).stdout.trim(), join(system, name));
  const inherited = Object.entries(process.env).filter(
    ([name]) => !/^(AGENTHUB_|PYTHON|NODE_(?!EXTRA_CA_CERTS))/.test(name),
  );
  const env = { ...Object.fromEntries(inherited), PATH: `${bin}:${system}` };
  return {
    bin,
    env,
    run: async (program, ...args) =>
      (await run(program, args, { cwd: folder, env, maxBuffer: Infinity })).stdout,
  };
}

/** Like {@link newPythonUser}, and installs the SDK with its extra `server` from the built wheels, and `others`. */
export async function installWheels(folder: string, ...others: string[]): Promise<PythonUser> {
  const [{ client, server }, user] = await Promise.all([buildWheels(), newPythonUser(folder)]);
  await user.run('pip', 'install', server, `${client}[server]`, ...others);
  return user;
}
