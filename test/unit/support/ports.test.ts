import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { promisify } from 'node:util';
import { expect, test } from '@jest/globals';
import { freePort, freePortFrom } from '../../support/network/ports.ts';

/** The port that another process gets when its search begins at `first`. That process has ended on return. */
async function portOfAnotherProcess(first: number): Promise<number> {
  const module = JSON.stringify(new URL('../../support/network/ports.ts', import.meta.url).href);
  const program = `process.stdout.write(String(await (await import(${module})).freePortFrom(${first})))`;
  const { stdout } = await promisify(execFile)(process.execPath, ['--input-type=module', '--eval', program]);
  return Number(stdout);
}

test('another process gets none of the reserved ports, although nothing listens on them', async () => {
  const port = await freePort();
  expect(Math.abs((await portOfAnotherProcess(port)) - port)).toBeGreaterThanOrEqual(8);
});

test('the same process does not get a port twice', async () => {
  const port = await freePort();
  expect(await freePortFrom(port)).not.toBe(port);
});

test('a server can listen on a reserved port', async () => {
  const port = await freePort();
  await using server = createServer().listen(port, '127.0.0.1');
  await once(server, 'listening');
  expect(server.address()).toMatchObject({ port });
});
