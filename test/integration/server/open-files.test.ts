import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { promisify } from 'node:util';
import { expect, test } from '@jest/globals';
import { until } from '../../support/inbox.ts';

const MAIN = `${import.meta.dirname}/../../../src/cli/main.ts`;

test('a broker with a low open-file limit refuses excess connections instead of crashing', async () => {
  const flags = ['serve', '--data-log', 'memory', '--grpc-port', '0', '--http-port', '0', '-o', 'json'];
  const limited = ['-c', 'ulimit -n 200 && exec "$0" "$@"', process.execPath, MAIN, ...flags];
  const broker = spawn('sh', limited, { stdio: ['ignore', 'pipe', 'pipe'] });
  let log = '';
  broker.stderr.on('data', (text: Buffer) => (log += text.toString()));
  const sockets: Socket[] = [];
  try {
    const [line] = (await once(broker.stdout, 'data')) as [Buffer];
    const { grpc, http } = JSON.parse(line.toString()) as { grpc: string; http: string };
    const port = Number(grpc.split(':')[1]);
    for (let i = 0; i < 250; i++) sockets.push(connect(port, '127.0.0.1').on('error', () => {}));
    await until(() => log.includes('refused a connection') || broker.exitCode !== null);
    expect((await fetch(`http://${http}/healthz`)).status).toBe(200);
  } finally {
    for (const socket of sockets) socket.destroy();
    broker.kill('SIGKILL');
  }
}, 60_000);

test('a process without a free file descriptor still measures itself', async () => {
  const source = (path: string) => JSON.stringify(new URL(`../../../src/${path}`, import.meta.url));
  const program = `
    import { openSync } from 'node:fs';
    import { NodeProcess } from ${source('obs/process.ts')};
    import { systemClock } from ${source('std/system.ts')};
    const probe = new NodeProcess(systemClock);
    const { stdout } = process;
    try { for (;;) openSync(process.execPath); } catch {}
    stdout.write(JSON.stringify([probe.memoryInUse() > 0, probe.memory().rss > 0, probe.utilization() >= 0]));
    probe.close();`;
  const limited = [
    '-c',
    'ulimit -n 200 && exec "$0" "$@"',
    process.execPath,
    '--input-type=module',
    '-e',
    program,
  ];
  expect((await promisify(execFile)('sh', limited)).stdout).toBe('[true,true,true]');
}, 60_000);
