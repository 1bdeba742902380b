import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

const ROOT = join(import.meta.dirname, '../../..');
const DEBIAN = join(ROOT, '.tools/compare/root');

/** The names and versions of Redis, RabbitMQ and their Node clients, as far as they are installed. */
export function peerVersions(): string[] {
  const library = { LD_LIBRARY_PATH: join(DEBIAN, 'usr/lib/x86_64-linux-gnu') };
  const redis = /v=([\d.]+)/.exec(
    outputOf(join(DEBIAN, 'usr/bin/redis-server'), ['--version'], library),
  )?.[1];
  const hasRabbitMq = existsSync(join(DEBIAN, 'usr/lib/rabbitmq/lib/rabbitmq_server-3.10.8'));
  return [
    ...(redis === undefined ? [] : [`Redis ${redis}`]),
    ...(hasRabbitMq ? ['RabbitMQ 3.10.8'] : []),
    ...['amqplib', 'bullmq', 'ioredis'].flatMap((name) => nodePackage('tools/compare', name)),
  ];
}

/** The names and versions of the NATS server and its client. */
export function natsVersions(): string[] {
  const server = outputOf(join(ROOT, '.tools/bin/nats-server'), ['--version']).replace(':', '');
  return [server, ...nodePackage('.', 'nats')];
}

/** The versions of a Python interpreter and of these packages of its environment, as far as they are installed. */
export function pythonVersions(python: string, names: readonly string[]): string[] {
  const installed = outputOf(python, ['-m', 'pip', 'freeze'])
    .split('\n')
    .map((line) => line.split('=='));
  const packages = installed.filter(([name]) => names.includes(name!)).map((parts) => parts.join(' '));
  return [outputOf(python, ['--version']), ...packages].filter((version) => version !== '');
}

/** The versions of Go and of these dependencies of a module, as far as they are installed. */
export function goVersions(module: string, paths: readonly string[]): string[] {
  const go = outputOf('go', ['-C', module, 'env', 'GOVERSION']).replace('go', 'Go ');
  const dependencies = outputOf('go', ['-C', module, 'list', '-m', ...paths]).split('\n');
  return [go, ...dependencies].filter((version) => version !== '');
}

/** The name and version of a package, if it is installed in this folder of the checkout. */
export function nodePackage(folder: string, name: string): string[] {
  const file = join(ROOT, folder, 'node_modules', name, 'package.json');
  if (!existsSync(file)) return [];
  const { version } = JSON.parse(readFileSync(file, 'utf8')) as { version: string };
  return [`${name} ${version}`];
}

function outputOf(command: string, args: readonly string[], env: NodeJS.ProcessEnv = {}): string {
  try {
    return execFileSync(command, args, { encoding: 'utf8', env: { ...process.env, ...env } }).trim();
  } catch {
    return '';
  }
}
