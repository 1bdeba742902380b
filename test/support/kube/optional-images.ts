/** The images that only some tests need. Each function returns an archive for `KubeCluster.loadImage`. */
import { execFileSync } from 'node:child_process';
import { cpSync, globSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { TUTORIAL } from '../manual/examples.ts';
import { tutorialFile } from '../manual/tutorial.ts';
import { AGENTHUB_CONFIG, archive, base, placeApplication, unlessWritten } from './images.ts';
import type { ImageConfig } from './oci.ts';
import { copyIntoLayer, placeLibraries, placeProgram, writeImage } from './oci.ts';

const ROOT = join(import.meta.dirname, '../../..');
const USER = '65532:65532';
const UNUSED_IN_STDLIB = /^(__pycache__|test|site-packages|config-.*)$/;

/** `localhost/agenthub:<version>`, from the folder of an extracted release. */
export function releaseImage(version: string, folder: string): Promise<string> {
  return image('agenthub', version, [join(folder, '.installed')], (layer) => {
    placeApplication(layer, folder);
    const [, entrypoint] = /^ENTRYPOINT (.+)/m.exec(readFileSync(join(folder, 'Dockerfile'), 'utf8'))!;
    return { ...AGENTHUB_CONFIG, Entrypoint: JSON.parse(entrypoint!) };
  });
}

/** `localhost/keda:1`, with the operator and the metrics server from this folder. */
export function kedaImage(folder: string): Promise<string> {
  const programs = { '/keda': join(folder, 'operator'), '/keda-adapter': join(folder, 'adapter') };
  return image('keda', '1', Object.values(programs), (layer) => {
    copyIntoLayer(layer, programs);
    return { Entrypoint: ['/keda'], User: USER };
  });
}

/** `localhost/summarizer:1`, like examples/kubernetes/Dockerfile. */
export function summarizerImage(): Promise<string> {
  const agent = join(ROOT, 'examples/kubernetes/summarizer.py');
  const command = { Entrypoint: ['python', '-m', 'agenthub', 'run'], Cmd: ['summarizer:app'] };
  return pythonImage('summarizer', agent, { 'summarizer.py': readFileSync(agent, 'utf8') }, command);
}

/** `localhost/support:1`, like the Dockerfile of the tutorial. */
export function tutorialImage(): Promise<string> {
  const dockerfile = tutorialFile('Dockerfile');
  const names = /^COPY (.+) \.\/$/m.exec(dockerfile)![1].split(' ');
  const files = Object.fromEntries(names.map((name) => [name, tutorialFile(name)]));
  const command = { Entrypoint: JSON.parse(/^ENTRYPOINT (.+)/m.exec(dockerfile)![1]) };
  return pythonImage('support', join(ROOT, TUTORIAL), files, command);
}

/** An image with the Python of this machine, the SDK, and these files, which come from `source`. */
function pythonImage(
  name: string,
  source: string,
  files: Record<string, string>,
  command: Pick<ImageConfig, 'Entrypoint' | 'Cmd'>,
): Promise<string> {
  const sdk = join(ROOT, 'packages/python');
  const sources = [source, ...globSync([`${sdk}/{*.toml,agenthub/**/*.py}`, `${ROOT}/proto/**/*.proto`])];
  return image(name, '1', sources, (layer) => {
    base(layer);
    placePython(layer);
    python('-m', 'pip', 'install', '--quiet', '--target', join(layer, 'app'), sdk);
    for (const [file, text] of Object.entries(files)) writeFileSync(join(layer, 'app', file), text);
    for (const extension of globSync(`${layer}/**/*.so`)) placeLibraries(layer, extension);
    return { ...command, WorkingDir: '/app', Env: ['PATH=/usr/local/bin:/bin'], User: USER };
  });
}

function placePython(layer: string): void {
  placeProgram(layer, '/usr/local/bin/python', python('-c', 'import sys; print(sys.executable)'));
  const stdlib = python('-c', 'import sysconfig; print(sysconfig.get_path("stdlib"))');
  cpSync(stdlib, join(layer, 'usr/local/lib', basename(stdlib)), {
    recursive: true,
    filter: (path) => !UNUSED_IN_STDLIB.test(basename(path)),
  });
}

function python(...args: string[]): string {
  // With this variable, bytecode stays valid although the files of an image lose their times.
  const env = { ...process.env, SOURCE_DATE_EPOCH: '315532800' };
  return execFileSync(join(ROOT, '.tools/python/bin/python'), args, { env, encoding: 'utf8' }).trim();
}

async function image(
  name: string,
  tag: string,
  sources: readonly string[],
  fill: (layer: string) => ImageConfig,
): Promise<string> {
  await unlessWritten(`${name}-${tag}`, [...sources, import.meta.filename], (path, layer) =>
    writeImage(path, `localhost/${name}:${tag}`, [layer], fill(layer)),
  );
  return archive(`${name}-${tag}`);
}
