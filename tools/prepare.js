/**
 * npm's `prepare` script: builds dist/, with the console, for `npm pack` and for an installation from a git URL or a folder.
 *
 * Plain JavaScript, because it runs on the Node of the machine, which may not strip types.
 */
import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, realpathSync, rmSync } from 'node:fs';
import { basename, join } from 'node:path';

const root = process.cwd();
const { env } = process;

if (!isDependencyInstall()) {
  if (basename(root).startsWith('git-clone')) removeGlobalLink();
  if (!existsSync('node_modules/.bin/tsc')) installBuildTools(root);
  if (!existsSync('console/node_modules/.bin/vite')) installBuildTools(join(root, 'console'));
  rmSync('dist', { recursive: true, force: true });
  npm(root, 'run', 'build');
}

/** Whether npm is only installing the dependencies of this checkout, as in `make install`. A checkout runs src/. */
function isDependencyInstall() {
  const isGlobal = env.npm_config_global === 'true' || env.npm_config_location === 'global';
  return ['install', 'ci'].includes(env.npm_command) && env.npm_config_local_prefix === root && !isGlobal;
}

/**
 * Repairs `npm install --global <git URL>`. npm runs `npm install` in a temporary clone and passes `--global` on, which
 * replaces the package's folder with a link to the clone. npm would unpack through that link, then delete the clone.
 *
 * The replacement would also delete dependencies that are being unpacked. `bundleDependencies` in package.json prevents
 * that: npm unpacks a package that bundles anything before it unpacks the other dependencies.
 */
function removeGlobalLink() {
  const modules = process.platform === 'win32' ? 'node_modules' : 'lib/node_modules';
  const folder = join(env.npm_config_global_prefix, modules, env.npm_package_name);
  if (!existsSync(folder) || realpathSync(folder) !== root) return;
  rmSync(folder);
  mkdirSync(folder);
}

/** A global installation leaves out the development dependencies. The build needs none of the operator's. */
function installBuildTools(folder) {
  npm(
    folder,
    'install',
    '--include=dev',
    '--workspaces=false',
    '--ignore-scripts',
    '--no-save',
    '--no-audit',
    '--no-fund',
  );
}

/** Runs npm on a folder, even during a global installation. Standard output is reserved for `npm pack --json`. */
function npm(folder, ...args) {
  const local = ['--global=false', '--location=project', '--prefix', folder];
  // On Windows, `npm` is a batch file, which only a shell can start. Other package managers set the variable too.
  const isRunByNpm = basename(env.npm_execpath ?? '') === 'npm-cli.js';
  const [program, ...script] = isRunByNpm ? [process.execPath, env.npm_execpath] : ['npm'];
  const { error, status } = spawnSync(program, [...script, ...args, ...local], {
    stdio: ['ignore', process.stderr, process.stderr],
  });
  if (error) throw error;
  if (status !== 0) process.exit(status ?? 1);
}
