import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { connect } from '../../../src/client/index.ts';
import { silent } from '../../../src/std/logger.ts';
import { systemClock } from '../../../src/std/system.ts';
import type { Command } from '../sdk/driver.ts';
import type { Note } from './program.ts';
import { MAILBOX, Rig } from './rig.ts';
import { startSessionProxy } from './session-proxy.ts';

/** Connects a rig and the process of an interpreter to the broker at `127.0.0.1:port`, on real time. */
export async function startRig(port: number, { program: file, args, env = {} }: Command, limitMs = 120_000) {
  const hub = await connect({ address: `127.0.0.1:${port}`, logger: silent });
  const rig = new Rig({ hub, clock: systemClock, limitMs });
  await rig.start();
  const proxy = await startSessionProxy(port, rig.interrupter);
  const worker = spawn(file, [...args, proxy.address, MAILBOX], { env });
  let log = '';
  worker.stderr.setEncoding('utf8').on('data', (text: string) => (log = (log + text).slice(-4000)));
  createInterface(worker.stdout).on('line', (line) => rig.record(JSON.parse(line) as Note));
  const closed = once(worker, 'close').then(() => rig.fail(`the worker has exited: ${log}`));

  async function close(): Promise<void> {
    worker.kill('SIGKILL');
    await closed;
    proxy.close();
    await hub.close();
  }

  return { rig, close };
}
