/** Installs the packages with npm and pnpm, which take their dependencies from the registry. */
import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { A2AService } from '@a2a-js/sdk/server/grpc';
import { Client, credentials, Metadata, status } from '@grpc/grpc-js';
import { describe, expect, test } from '@jest/globals';
import {
  commitWorkingTree,
  expectCommandsToWork,
  expectSdkToWork,
  pack,
} from '../release/installed-package.ts';
import { Sandbox } from '../release/sandbox.ts';
import { CURRENT } from '../release/versions.ts';
import { until } from '../support/inbox.ts';

const INSTALL = ['install', '--no-audit', '--no-fund'];
const INSTALL_PAGE = CURRENT.read('docs/start/install.md');
const PNPM_ADD = ['--yes', 'pnpm@12.31.0', 'add'];
/** A request of gRPC's reflection, with `list_services` set. */
const LIST_SERVICES = Buffer.from('\x3a\x01*');
/** Other versions of the packages that the broker shares with its dependencies, within the ranges that those accept. */
const OTHER_VERSIONS = [
  'hono@4.11.2',
  'zod@4.2.1',
  '@grpc/grpc-js@1.11.4',
  '@bufbuild/protobuf@2.10.2',
  '@opentelemetry/api@1.9.0',
];
/** Versions outside those ranges. */
const OLD_VERSIONS = [
  'express@4.18.2',
  'hono@3.12.12',
  'zod@3.25.76',
  '@bufbuild/protobuf@1.10.1',
  '@opentelemetry/api@1.8.0',
];

describe.each([
  { source: 'a git URL', argsOf: documentedGitArgs },
  { source: 'the packed tarball', argsOf: async (sandbox: Sandbox) => [await pack(sandbox, '.')] },
])('agenthub from $source', ({ argsOf }) => {
  test('a local installation serves, works, publishes and imports the SDK', async () => {
    await using sandbox = new Sandbox();
    await installLocally(sandbox, ...(await argsOf(sandbox)));
    const address = await expectCommandsToWork(sandbox, join(sandbox.dir, 'node_modules/.bin/agenthub'));
    await expectSdkToWork(sandbox, 'agenthub/client', address);
  });

  test('a global installation serves, works, publishes and imports the SDK', async () => {
    await using sandbox = new Sandbox();
    const prefix = join(sandbox.dir, 'prefix');
    await sandbox.run('npm', ...INSTALL, '--global', '--prefix', prefix, ...(await argsOf(sandbox)));
    const address = await expectCommandsToWork(sandbox, join(prefix, 'bin/agenthub'));
    // Only a program beside the global node_modules can import from it.
    await expectSdkToWork(sandbox, 'agenthub/client', address, join(prefix, 'lib'));
  });
});

test('npm 12, which refuses git URLs by default, installs one with the command of the install page', async () => {
  await using sandbox = new Sandbox();
  writeFileSync(join(sandbox.dir, 'package.json'), '{}');
  const args = await documentedGitArgs(sandbox);
  const install = ['--yes', 'npm@12.2.3', ...INSTALL];
  await expect(sandbox.run('npx', ...install, args.at(-1)!)).rejects.toThrow('EALLOWGIT');
  await sandbox.run('npx', ...install, ...args);
  const address = await expectCommandsToWork(sandbox, join(sandbox.dir, 'node_modules/.bin/agenthub'));
  await expectSdkToWork(sandbox, 'agenthub/client', address);
});

test("agenthub-client from its tarball runs its README's program without the broker's package", async () => {
  await using sandbox = new Sandbox();
  await installLocally(sandbox, await pack(sandbox, 'packages/client'));
  expect(existsSync(join(sandbox.dir, 'node_modules/agenthub'))).toBe(false);
  await expectSdkToWork(sandbox, 'agenthub-client', (await sandbox.serve(CURRENT.cli)).grpc);
});

test('pnpm installs the tarball with the settings of the install page', async () => {
  await using sandbox = new Sandbox();
  await installWithPnpm(sandbox, await pack(sandbox, '.'));
  const address = await expectCommandsToWork(sandbox, join(sandbox.dir, 'node_modules/.bin/agenthub'));
  await expectSdkToWork(sandbox, 'agenthub/client', address);
});

test.each([
  { manager: 'npm', install: installLocally, own: OTHER_VERSIONS },
  { manager: 'npm', install: installLocally, own: OLD_VERSIONS },
  { manager: 'pnpm', install: installWithPnpm, own: OTHER_VERSIONS },
])('the broker serves each protocol beside $own, installed with $manager', async ({ install, own }) => {
  await using sandbox = new Sandbox();
  await install(sandbox, '--save-exact', ...own, await pack(sandbox, '.'));
  let hasSpans = false;
  const collector = await sandbox.listen((request, response) => {
    hasSpans = true;
    request.resume().on('end', () => response.end());
  });
  const command = join(sandbox.dir, 'node_modules/.bin/agenthub');
  const { grpc, http } = await sandbox.serve(command, '--tracing-endpoint', collector);

  const answer = async (path: string, body?: object): Promise<string> => {
    const headers = { 'content-type': 'application/json', accept: 'application/json, text/event-stream' };
    const init = body && { method: 'POST', headers, body: JSON.stringify(body) };
    const response = await fetch(`http://${http}${path}`, init);
    return `${response.status} ${await response.text()}`;
  };
  expect(await answer('/v1/mailboxes')).toMatch(/^200 /);
  expect(await answer('/v1/mailboxes?limit=many')).toMatch(/^400 .*limit/);
  expect(await answer('/v1/openapi.json')).toMatch(/^200 .*"\/v1\/mailboxes"/s);
  const call = { jsonrpc: '2.0', id: 1 };
  expect(await answer('/mcp', { ...call, method: 'tools/list' })).toMatch(/^200 .*"task_id":{/s);
  const badCall = {
    ...call,
    method: 'tools/call',
    params: { name: 'get_result', arguments: { task_id: 1 } },
  };
  expect(await answer('/mcp', badCall)).toMatch(/^200 .*task_id.*expected string/s);
  const getTask = { ...call, method: 'tasks/get', params: { id: 'none' } };
  expect(await answer('/a2a/planner', getTask)).toMatch(/^200 .*"code":-32001/s);
  await expectSdkToWork(sandbox, 'agenthub/client', grpc);
  await until(() => hasSpans);

  await expectGrpcServices(grpc);
});

/** Calls the services that the broker's dependencies define. */
async function expectGrpcServices(address: string): Promise<void> {
  const client = new Client(address, credentials.createInsecure());
  try {
    const { path, requestSerialize, responseDeserialize } = A2AService.getTask;
    const request = { tenant: 'planner', id: 'none' };
    const metadata = new Metadata();
    metadata.set('a2a-version', '1.0');
    const error = await new Promise((resolve) => {
      client.makeUnaryRequest(path, requestSerialize, responseDeserialize, request, metadata, resolve);
    });
    expect(error).toMatchObject({ code: status.NOT_FOUND });

    const reflect = '/grpc.reflection.v1.ServerReflection/ServerReflectionInfo';
    const call = client.makeBidiStreamRequest(reflect, (bytes: Buffer) => bytes, String);
    call.end(LIST_SERVICES);
    expect((await call.toArray()).join()).toContain('agenthub.v1.Broker');
  } finally {
    client.close();
  }
}

/** The arguments of the install page's `npm install` from git, with the URL of the working tree. */
async function documentedGitArgs(sandbox: Sandbox): Promise<string[]> {
  const [, flags] = /^npm install (.+) git\+file:\/\/\/path\/to\/agenthub$/m.exec(INSTALL_PAGE)!;
  return [...flags!.split(' '), await commitWorkingTree(sandbox)];
}

async function installLocally(sandbox: Sandbox, ...args: string[]): Promise<void> {
  writeFileSync(join(sandbox.dir, 'package.json'), '{}');
  await sandbox.run('npm', ...INSTALL, ...args);
}

async function installWithPnpm(sandbox: Sandbox, ...args: string[]): Promise<void> {
  const [settings] = /# pnpm-workspace.yaml[^`]+/.exec(INSTALL_PAGE)!;
  writeFileSync(join(sandbox.dir, 'pnpm-workspace.yaml'), settings);
  writeFileSync(join(sandbox.dir, 'package.json'), '{}');
  await sandbox.run('npx', ...PNPM_ADD, ...args);
}
