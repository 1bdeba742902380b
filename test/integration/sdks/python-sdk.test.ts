import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from '@jest/globals';
import { brokers } from '../../support/brokers/broker.ts';
import { CERTIFICATE, KEY } from '../../support/access/certificate.ts';
import { pytestFailures } from '../../support/clients/pytest.ts';
import type { Python } from '../../support/clients/python.ts';
import { preparePython } from '../../support/clients/python.ts';

const SUITE_MS = 600_000;

const python = await preparePython();
const oldest = await preparePython('oldest');
const { start } = brokers();

/** The broker of `tests/uploads`, whose tests damage its files. */
const UPLOADS = { data: { log: 'file' }, limits: { taskBytes: '1MiB', payloadBytes: '8MiB' } };

async function failuresOf(environment: Python, ...parts: string[]): Promise<string> {
  return pytestFailures(environment, await start(parts.includes('uploads') ? UPLOADS : {}), ...parts);
}

describe('the Python SDK', () => {
  test.each(['unit', 'broker', 'uploads'])(
    'passes the tests in packages/python/tests/%s',
    async (part) => {
      expect(await failuresOf(python, part)).toBe('');
    },
    SUITE_MS,
  );

  test('works with the oldest protobuf and gRPC that it allows', async () => {
    const { stdout } = await oldest.evaluate(`
import google.protobuf, grpc
print(google.protobuf.__version__, grpc.__version__)
`);
    const [protobuf, grpc] = stdout.split(' ').map((version) => version.split('.', 2).join('.'));
    const project = readFileSync('packages/python/pyproject.toml', 'utf8');
    expect(project).toContain(`"grpcio>=${grpc}",\n  "protobuf>=${protobuf}",`);
    // test/e2e/python-oldest.test.ts runs all tests.
    expect(await failuresOf(oldest, 'broker/test_browse.py', 'broker/test_handlers.py')).toBe('');
  });

  test('has the license of the project', () => {
    expect(readFileSync('packages/python/LICENSE', 'utf8')).toBe(readFileSync('LICENSE', 'utf8'));
  });

  test('takes address, token file, CA and server name from the environment', async () => {
    const { dir } = await start();
    const [certFile, keyFile, tokenFile] = [join(dir, 'cert.pem'), join(dir, 'key.pem'), join(dir, 'token')];
    writeFileSync(certFile, CERTIFICATE);
    writeFileSync(keyFile, KEY);
    writeFileSync(tokenFile, '\ufeffa-token-that-is-known\r\n');
    const { embedded } = await start({
      tls: { certFile, keyFile },
      auth: { tokens: ['a-token-that-is-known'] },
    });
    const { stdout } = await python.evaluate(`
import os
from agenthub import Hub, HubError

os.environ.update(
    AGENTHUB_BROKER_ADDR="grpc://127.0.0.1:${embedded.grpcPort}",
    AGENTHUB_CLIENT_TOKEN="a-token-that-is-not-known",
    AGENTHUB_CLIENT_CA_FILE="${certFile}",
    AGENTHUB_CLIENT_SERVER_NAME="localhost",
)

def connect(timeout_s):
    try:
        Hub(connect_timeout_s=timeout_s).close()
        print("connected")
    except HubError as error:
        print(error.code.name)

connect(40)
os.environ["AGENTHUB_CLIENT_TOKEN_FILE"] = "${tokenFile}"
connect(40)
os.environ["AGENTHUB_CLIENT_SERVER_NAME"] = "not-in-the-certificate"
connect(1)
`);
    expect(stdout).toBe('UNAUTHENTICATED\nconnected\nUNAVAILABLE\n');
  });

  test('describes a worker without Pydantic, and keeps working after a card is denied', async () => {
    const policyFile = join((await start()).dir, 'policy.yaml');
    writeFileSync(policyFile, `rules: [{ who: [loopback], be: ['*'], publish: ['*'], work: [type:echo] }]`);
    const { grpcPort } = (await start({ auth: { policyFile } })).embedded;
    const { stdout } = await python.evaluate(`
import sys
sys.modules["pydantic"] = None
from agenthub import Hub, HubError

with Hub("127.0.0.1:${grpcPort}") as hub:
    hub.work("type:echo", lambda task, job: task.text(), input={"type": "string"})
    try:
        hub.work("type:other", print, description="Not allowed.")
    except HubError as error:
        print(error.code.name)
    print(hub.request("type:echo", "hello").result(40).text(), [card.mailbox for card in hub.cards()])
`);
    expect(stdout).toBe("PERMISSION_DENIED\nhello ['type:echo']\n");
  });
});
