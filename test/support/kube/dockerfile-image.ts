/** Builds the real Dockerfile with buildah. Its base image is made locally, so the build needs only the npm registry. */
import { execFile } from 'node:child_process';
import { globSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { arch } from 'node:os';
import { join } from 'node:path';
import { getCACertificates } from 'node:tls';
import { promisify } from 'node:util';
import { archive, base, unlessWritten, qualifiedName } from './images.ts';
import { placeLibraries, placeProgram, writeImage } from './oci.ts';

const ROOT = join(import.meta.dirname, '../../..');
const NODE_VERSION = '24.24.0';
const NPM_VERSION = '11.21.3';
const BASE_IMAGE = qualifiedName(`node:${parseInt(NODE_VERSION)}-slim`);
/** Mount points during the build. */
const NPM_SETTINGS = '/npm-settings';
const NPM_CACHE = '/npm-cache';

/** Builds `agenthub:local`. Returns an archive for `KubeCluster.loadImage`. */
export async function dockerfileImage(): Promise<string> {
  await unlessWritten('node', [import.meta.filename], writeBaseImage);
  const path = archive('dockerfile');
  const work = mkdtempSync(`${path}.`);
  // In a mount namespace, because buildah leaves its storage mounted after an error.
  const buildah = (...args: string[]) =>
    run('unshare', '--mount', 'buildah', `--root=${work}/storage`, `--runroot=${work}/run`, ...args);
  try {
    await buildah('tag', await buildah('pull', '--quiet', `oci-archive:${archive('node')}`), BASE_IMAGE);
    await writeNpmSettings(join(work, 'npm'));
    rmSync(path, { force: true });
    await buildah(
      'build',
      '--format=docker',
      `--build-arg=BUILDPLATFORM=linux/${arch() === 'x64' ? 'amd64' : arch()}`,
      '--pull-never',
      '--isolation=chroot',
      `--volume=${work}/npm:${NPM_SETTINGS}:ro`,
      `--volume=${await run('npm', 'config', 'get', 'cache')}:${NPM_CACHE}`,
      `--tag=docker-archive:${path}:agenthub:local`,
      ROOT,
    );
    return path;
  } finally {
    rmSync(work, { recursive: true });
  }
}

/** Node and npm as in the official image, but with BusyBox's shell, and this machine's commands and libraries. */
async function writeBaseImage(path: string, layer: string): Promise<void> {
  base(layer);
  for (const command of ['chmod', 'cp', 'install', 'ln', 'rm'])
    placeProgram(layer, `/usr/bin/${command}`, `/usr/bin/${command}`);
  const node = `node-linux-${arch()}`;
  const prefix = join(layer, 'usr/local');
  await run(
    'npm',
    'install',
    '--global',
    `--prefix=${prefix}`,
    `${node}@${NODE_VERSION}`,
    `npm@${NPM_VERSION}`,
  );
  placeLibraries(layer, join(prefix, 'bin/node'));
  // The console's bundler has native modules, which need more libraries than Node.
  for (const addon of globSync(`${ROOT}/console/node_modules/**/*-gnu.node`)) placeLibraries(layer, addon);
  await writeImage(path, BASE_IMAGE, [layer], {
    Entrypoint: [],
    Env: ['PATH=/usr/local/bin:/usr/bin:/bin', `NPM_CONFIG_USERCONFIG=${NPM_SETTINGS}/npmrc`],
  });
}

/** Lets the build use this machine's npm cache and its registry, which may be a mirror with a private CA. */
async function writeNpmSettings(folder: string): Promise<void> {
  mkdirSync(folder);
  writeFileSync(join(folder, 'ca.pem'), getCACertificates().join('\n'));
  const registry = await run('npm', 'config', 'get', 'registry');
  const settings = [
    `registry=${registry}`,
    `cafile=${NPM_SETTINGS}/ca.pem`,
    `cache=${NPM_CACHE}`,
    'prefer-offline=true',
  ];
  writeFileSync(join(folder, 'npmrc'), settings.join('\n'));
}

async function run(program: string, ...args: string[]): Promise<string> {
  try {
    return (await promisify(execFile)(program, args)).stdout.trim();
  } catch (error) {
    // tsc prints its errors to standard output.
    const { message, stdout } = error as Error & { stdout: string };
    throw new Error(`${message}\n${stdout}`, { cause: error });
  }
}
