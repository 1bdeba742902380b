import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, expect, test } from '@jest/globals';

const UPLOAD = join(import.meta.dirname, '../../tools/publish/upload.sh');
const run = promisify(execFile);
const home = mkdtempSync(join(tmpdir(), 'agenthub-upload-'));

afterAll(() => rmSync(home, { recursive: true }));

test.each([
  ['the session of `npm login` if there is no NPM_TOKEN', '', 'Bearer session'],
  ['NPM_TOKEN if it is set', 'token', 'Bearer token'],
])('an upload to npm uses %s', async (_, token, authorization) => {
  const uploads: unknown[] = [];
  await using registry = createServer((request, response) => {
    const isUpload = request.method === 'PUT';
    if (isUpload) uploads.push([request.url, request.headers.authorization]);
    request.resume().on('end', () => response.writeHead(isUpload ? 201 : 404).end('{}'));
  }).listen(0, '127.0.0.1');
  await once(registry, 'listening');
  const address = `//127.0.0.1:${(registry.address() as AddressInfo).port}`;
  writeFileSync(join(home, '.npmrc'), `${address}/:_authToken=session\n`);
  writeFileSync(join(home, 'package.json'), JSON.stringify({ name: 'example', version: '1.0.0', files: [] }));
  const env = {
    PATH: process.env['PATH'],
    HOME: home,
    NPM_CONFIG_UPDATE_NOTIFIER: 'false',
    NPM_REGISTRY_URL: `http:${address}`,
    NPM_TOKEN: token,
  };
  await run('npm', ['pack'], { cwd: home, env });

  // In another folder, because npm would also read the .npmrc of a package.
  await run(UPLOAD, ['npm', join(home, 'example-1.0.0.tgz')], { env });

  expect(uploads).toEqual([['/example', authorization]]);
});
