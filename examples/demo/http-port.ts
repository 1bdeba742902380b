import { once } from 'node:events';
import { createServer } from 'node:net';
import { parseArgs } from 'node:util';
import { UsageError } from '../crew/program.ts';

const DEFAULT_PORT = 8080;

/** The port that `--http-port` names. Without that flag: 8080 if it is free, otherwise 0, which means any free port. */
export async function chooseHttpPort(args: string[]): Promise<number> {
  const given = httpPortFlag(args);
  if (given === undefined) return (await isFree(DEFAULT_PORT)) ? DEFAULT_PORT : 0;
  const port = Number(given);
  if (!/^\d+$/.test(given) || port > 65_535)
    throw new UsageError(`--http-port must be a number from 0 to 65535, not "${given}".`);
  if (!(await isFree(port)))
    throw new UsageError(`Port ${port} is in use or not permitted. Choose another, or omit --http-port.`);
  return port;
}

function httpPortFlag(args: string[]): string | undefined {
  try {
    return parseArgs({ args, options: { 'http-port': { type: 'string' } } }).values['http-port'];
  } catch (error) {
    throw new UsageError(`${(error as Error).message}\nUsage: node examples/demo.ts [--http-port N]`);
  }
}

/** Whether this process can listen on the port of 127.0.0.1. */
export async function isFree(port: number): Promise<boolean> {
  const server = createServer().listen(port, '127.0.0.1');
  try {
    await once(server, 'listening');
  } catch {
    return false;
  }
  await once(server.close(), 'close');
  return true;
}
