/**
 * Builds the images for test clusters from local files, without a registry. Run as a program, it rebuilds the images
 * whose sources have changed. The file is also the lock: `flock images.ts node images.ts`.
 *
 * `agenthub:dev` matches the Dockerfile, except for its base image, its Node, and the type declarations of packages:
 * keep the two in sync.
 */
import { execFileSync } from 'node:child_process';
import {
  chmodSync,
  cpSync,
  existsSync,
  globSync,
  mkdirSync,
  readFileSync,
  realpathSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join, relative } from 'node:path';
import { copyIntoLayer, placeProgram, writeImage } from './oci.ts';

const ROOT = join(import.meta.dirname, '../../..');
const BIN = join(ROOT, '.tools/bin');
const KUBE = join(ROOT, '.tools/kube');
/** A containerd folder that the nodes of a cluster start with. */
const STORE = join(KUBE, 'store');
const NODE = realpathSync(join(ROOT, 'node_modules/.bin/node'));
const MODULES = join(ROOT, 'node_modules');

/** The image of the broker and the operator. The operator starts with `node dist/operator/main.js`. */
export const AGENTHUB_IMAGE = 'agenthub:dev';

/** The same image under another name, for tests of updates. */
export const NEXT_IMAGE = 'agenthub:next';

/** The container configuration, as in the Dockerfile. */
export const AGENTHUB_CONFIG = {
  Entrypoint: ['node', 'dist/cli/main.js'],
  Cmd: ['serve'],
  Env: ['PATH=/usr/local/bin:/usr/bin:/bin', 'NODE_ENV=production', 'AGENTHUB_DATA_DIR=/var/lib/agenthub'],
  User: '65532:65532',
  WorkingDir: '/app',
};

/** The image of the NATS server that all tests use, built like the official one. */
export const NATS_IMAGE = `nats:${natsVersion()}`;

async function prepareImages(): Promise<void> {
  const changed = await Promise.all([writePause(), writeNats(), writeAgentHub()]);
  if (changed.includes(true) || !existsSync(STORE)) unpack();
}

function unpack(): void {
  const archives = ['pause', 'nats', 'agenthub'].map(archive);
  execFileSync(join(import.meta.dirname, 'store.sh'), [STORE, ...archives], { stdio: 'inherit' });
}

/** The process that holds the namespaces of a pod. Its image is named in the configuration of containerd. */
function writePause(): Promise<boolean> {
  return unlessWritten('pause', [join(BIN, 'pause')], async (path, layer) => {
    copyIntoLayer(layer, { '/pause': join(BIN, 'pause') });
    await writeImage(path, 'localhost/pause:1', [layer], { Entrypoint: ['/pause'] });
  });
}

function writeNats(): Promise<boolean> {
  return unlessWritten('nats', [join(BIN, 'nats-server')], async (path, layer) => {
    base(layer);
    placeProgram(layer, '/nats-server', join(BIN, 'nats-server'));
    writeFileSync(join(layer, 'nats-server.conf'), 'port: 4222\nmonitor_port: 8222\n');
    await writeImage(path, qualifiedName(NATS_IMAGE), [layer], {
      Entrypoint: ['/nats-server'],
      Cmd: ['--config', 'nats-server.conf'],
      Env: ['PATH=/bin:/'],
      WorkingDir: '/',
    });
  });
}

function writeAgentHub(): Promise<boolean> {
  const sources = globSync(
    ['{src,operator}/**/*.ts', 'console/dist/index.html', 'tsconfig*.json', 'package*.json'],
    { cwd: ROOT },
  );
  return unlessWritten(
    'agenthub',
    [NODE, ...sources.map((path) => join(ROOT, path))],
    async (path, layer) => {
      placeApplication(layer, ROOT);
      // `make kube-images` has built the console.
      cpSync(join(ROOT, 'console/dist'), join(layer, 'app/dist/console'), { recursive: true });
      await writeImage(path, qualifiedName(AGENTHUB_IMAGE), [layer], AGENTHUB_CONFIG);
    },
  );
}

/** Puts Node into a layer, and the broker and the operator that are compiled from the sources in `root`. */
export function placeApplication(layer: string, root: string): void {
  base(layer);
  placeProgram(layer, '/usr/local/bin/node', NODE);
  const dist = join(layer, 'app/dist');
  build(join(root, 'tsconfig.build.json'), dist);
  build(join(root, 'tsconfig.operator.json'), dist);
  chmodSync(join(dist, 'cli/main.js'), 0o755);
  for (const folder of productionModules(root))
    copyIntoLayer(layer, { [join('/app', relative(root, folder))]: folder });
  // Two thirds of the files are never read, and every node would have to handle them.
  const unread = ['-name', '*.d.ts', '-o', '-name', '*.map', '-o', '-name', '*.md'];
  execFileSync('find', [join(layer, 'app/node_modules'), '-type', 'f', '(', ...unread, ')', '-delete']);
  copyIntoLayer(layer, { '/app/package.json': join(root, 'package.json') });
  symlinkSync('/app/dist/cli/main.js', join(layer, 'usr/local/bin/agenthub'));
  mkdirSync(join(layer, 'var/lib/agenthub'), { recursive: true });
  chmodSync(join(layer, 'var/lib/agenthub'), 0o777);
}

/** The system files that programs expect, and a shell for `kubectl exec`. */
export function base(layer: string): void {
  for (const folder of ['dev', 'etc', 'proc', 'sys', 'tmp', 'usr/bin', 'var'])
    mkdirSync(join(layer, folder), { recursive: true });
  chmodSync(join(layer, 'tmp'), 0o1777);
  writeFileSync(join(layer, 'etc/passwd'), 'root:x:0:0::/:/bin/sh\nagenthub:x:65532:65532::/app:/bin/sh\n');
  writeFileSync(join(layer, 'etc/group'), 'root:x:0:\nagenthub:x:65532:\n');
  writeFileSync(join(layer, 'etc/nsswitch.conf'), 'hosts: files dns\n');
  copyIntoLayer(layer, { '/bin/busybox': '/bin/busybox' });
  symlinkSync('busybox', join(layer, 'bin/sh'));
  symlinkSync('/bin/busybox', join(layer, 'usr/bin/env'));
}

function build(project: string, outDir: string): void {
  execFileSync(join(MODULES, '.bin/tsc'), ['-p', project, '--outDir', outDir, '--noCheck'], {
    cwd: ROOT,
    stdio: 'inherit',
  });
}

/**
 * The top-level folders of all runtime dependencies of the broker and the operator, without npm's link to the operator's
 * workspace.
 */
export function productionModules(root = ROOT): string[] {
  const modules = join(root, 'node_modules');
  const listed = execFileSync('npm', ['ls', '--omit=dev', '--all', '--parseable'], {
    cwd: root,
    encoding: 'utf8',
  });
  return listed
    .split('\n')
    .filter((path) => path.startsWith(modules) && path.lastIndexOf('/node_modules/') === root.length)
    .filter((path) => path !== join(modules, 'agenthub-operator'));
}

function natsVersion(): string {
  const module = readFileSync(join(ROOT, 'tools/nats/go.mod'), 'utf8');
  const version = /github\.com\/nats-io\/nats-server\/v2 v(\S+)/.exec(module)?.[1];
  if (version === undefined) throw new Error('tools/nats/go.mod names no nats-server');
  return version;
}

/** The file of an image. */
export function archive(name: string): string {
  return join(KUBE, 'images', `${name}.tar`);
}

/** Writes an image, unless the sizes and times of its sources are still the same. Returns whether it did. */
export async function unlessWritten(
  name: string,
  sources: readonly string[],
  write: (path: string, layer: string) => Promise<void>,
): Promise<boolean> {
  const path = archive(name);
  const record = `${path}.from`;
  const fileStamps = [...sources, import.meta.filename, join(import.meta.dirname, 'oci.ts')].map((source) => {
    const { size, mtimeMs } = statSync(source);
    return `${source} ${size} ${mtimeMs}\n`;
  });
  const from = fileStamps.join('');
  if (existsSync(path) && existsSync(record) && readFileSync(record, 'utf8') === from) return false;
  rmSync(record, { force: true });
  const layer = `${path}.layer`;
  // A build that has failed leaves this folder.
  rmSync(layer, { recursive: true, force: true });
  mkdirSync(layer, { recursive: true });
  await write(path, layer);
  rmSync(layer, { recursive: true });
  writeFileSync(record, from);
  return true;
}

// Without `await`, so that a group of tests can load this module.
if (import.meta.main) void prepareImages();

/** The name under which container runtimes look for an image that names no registry. */
export function qualifiedName(image: string): string {
  return `docker.io/library/${image}`;
}
