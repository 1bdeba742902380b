import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import type { Server } from 'node:http';
import { createServer } from 'node:http';
import { connect as connectHttp2 } from 'node:http2';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Client, credentials, Metadata } from '@grpc/grpc-js';
import { afterEach, beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import { connect } from '../../../src/client/index.ts';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { unaryMethod } from '../../../src/wire/native/service.ts';
import { Agent } from '../../support/clients/agent.ts';
import { Authority } from '../../support/access/authority.ts';
import type { Settings, TestBroker } from '../../support/brokers/broker.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { until } from '../../support/inbox.ts';
import { replacedFile } from '../../support/replaced-file.ts';
import { ISSUER, keySet, Signer, trustingIssuer } from '../../support/access/signer.ts';

const running = brokers();

const OK = 0;
const UNAUTHENTICATED = 16;

let dir: string;
let signer: Signer;

beforeAll(async () => {
  signer = await Signer.make('one');
});

beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), 'agenthub-identity-'));
});

afterEach(() => {
  rmSync(dir, { recursive: true, force: true });
});

const put = (name: string, text: string): string => replacedFile(dir, name, text);

function start(settings: Settings = {}, jwks = put('keys.json', keySet(signer))): Promise<TestBroker> {
  return running.start({ jwt: { ...trustingIssuer(jwks), clockSkewMs: '0' }, ...settings });
}

/** The status of a call with that token. */
async function statusWith(broker: TestBroker, token: string): Promise<{ code: number; details: string }> {
  const call = broker.call(Broker.method.locate, { mailbox: 'x' }, { authorization: `Bearer ${token}` });
  return call.then(
    () => ({ code: OK, details: '' }),
    (error: unknown) => error as { code: number; details: string },
  );
}

describe('JWT authentication', () => {
  test('a valid JWT is accepted', async () => {
    const broker = await start();
    expect(await statusWith(broker, await signer.sign('alice'))).toEqual({ code: OK, details: '' });
  });

  test('bursts beyond the budget of a new connection get their answers, with an expired and then a valid JWT', async () => {
    const broker = await start();
    const burst = async (count: number, token: string): Promise<Set<number>> => {
      const statuses = await Promise.all(Array.from({ length: count }, () => statusWith(broker, token)));
      return new Set(statuses.map(({ code }) => code));
    };
    expect(await burst(40, await signer.sign('alice', { expires: -5 }))).toEqual(new Set([UNAUTHENTICATED]));
    expect(await burst(200, await signer.sign('alice'))).toEqual(new Set([OK]));
  });

  test('new connections have a budget only if the broker has credentials', async () => {
    const initialStreams = async ({ embedded }: TestBroker): Promise<unknown> => {
      const client = connectHttp2(`http://127.0.0.1:${embedded.grpcPort}`);
      await once(client, 'remoteSettings');
      const { maxConcurrentStreams } = client.remoteSettings;
      client.destroy();
      return maxConcurrentStreams;
    };
    expect(await initialStreams(await start())).toBe(100);
    expect(await initialStreams(await running.start({ insecure: true }))).toBe(1000);
  });

  test.each<[string, () => Promise<string> | string, RegExp]>([
    ['has expired', () => signer.sign('alice', { expires: -5 }), /expired/],
    ['has another audience', () => signer.sign('alice', { audience: 'bank' }), /its claim aud/],
    ['is from another issuer', () => signer.sign('alice', { issuer: 'https://evil' }), /does not trust/],
    ['has a forged signature', async () => (await Signer.make('one')).sign('alice'), /signature is invalid/],
    ['has an unknown key', async () => (await Signer.make('two')).sign('alice'), /key that is not in/],
    ['has no name', () => signer.sign(''), /name or a group/],
    ['has a name with control characters', () => signer.sign('a\nb'), /name or a group/],
    ['is not signed', () => `${b64({ alg: 'none' })}.${b64({ iss: ISSUER, sub: 'a', exp: 9e9 })}.`, /token/],
    ['is not a JWT', () => 'some-token-01234567', /not known/],
    ['only looks like a JWT', () => 'a.b.c', /not known/],
  ])('a token that %s is rejected with the reason', async (_, token, reason) => {
    const broker = await start();
    const { code, details } = await statusWith(broker, await token());
    expect(code).toBe(UNAUTHENTICATED);
    expect(details).toMatch(reason);
  });

  test('a JWT is verified with the current keys of the JWKS file', async () => {
    const broker = await start();
    const next = await Signer.make('two');
    expect((await statusWith(broker, await next.sign('alice'))).code).toBe(UNAUTHENTICATED);
    put('keys.json', keySet(signer, next));
    await until(async () => (await statusWith(broker, await next.sign('alice'))).code === OK);
    expect((await statusWith(broker, await signer.sign('bob'))).code).toBe(OK);
  });

  test('JWTs and static tokens can be combined', async () => {
    const broker = await start({ auth: { tokens: 'static-token-012345' } });
    expect((await statusWith(broker, 'static-token-012345')).code).toBe(OK);
    expect((await statusWith(broker, await signer.sign('alice'))).code).toBe(OK);
  });
});

describe('a JWKS URL', () => {
  let server: Server;
  let shown: string;
  let jwksRequests: number;

  beforeEach(async () => {
    jwksRequests = 0;
    shown = keySet(signer);
    server = createServer((_request, response) => {
      jwksRequests++;
      response.end(shown);
    });
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  });

  afterEach(async () => {
    await new Promise((resolve) => server.close(resolve));
  });

  const url = (): string => `http://127.0.0.1:${(server.address() as AddressInfo).port}/keys`;

  test('keys are fetched once and cached', async () => {
    const broker = await start({}, url());
    for (const name of ['alice', 'bob', 'carol']) {
      expect((await statusWith(broker, await signer.sign(name))).code).toBe(OK);
    }
    expect(jwksRequests).toBe(1);
  });

  test('unknown keys trigger a fetch at most every few seconds', async () => {
    const broker = await start({}, url());
    await statusWith(broker, await signer.sign('alice'));
    const unknownSigner = await Signer.make('unknown');
    for (let i = 0; i < 20; i++) {
      expect((await statusWith(broker, await unknownSigner.sign(`s${i}`))).details).toMatch(
        /not in jwt\.jwks/,
      );
    }
    // Once at the start, and once for each five seconds that have passed.
    expect(jwksRequests).toBeLessThan(20);
  });

  test('if the keys cannot be fetched, calls fail with UNAVAILABLE', async () => {
    shown = 'no keys';
    const broker = await start({}, url());
    expect(await statusWith(broker, await signer.sign('alice'))).toMatchObject({ code: 14 });
  });
});

describe('token expiry', () => {
  test('a session whose token expires is told to reconnect, and is closed if it does not', async () => {
    const broker = await start({ session: { heartbeatMs: '50ms', graceMs: '300ms' } });
    const agent = await Agent.connect(broker, {}, await signer.sign('alice', { expires: 2 }));
    const { reason, draining } = await agent.goAways.next();
    expect({ reason, draining }).toEqual({
      reason: 'the token has expired; reconnect with a new one',
      draining: false,
    });
    const { code, details } = await agent.status;
    expect(code).toBe(UNAUTHENTICATED);
    expect(details).toContain('expired');
  });

  test('a client that reconnects with a new token keeps its leases', async () => {
    const checking: Settings = { session: { heartbeatMs: '50ms' } };
    const broker = await start(checking);
    const policy = put('policy.yaml', `rules: [{ who: ['jwt:alice'], be: [worker], publish: [worker] }]`);
    const guarded = await start({ ...checking, auth: { policyFile: policy } });
    for (const hub of [broker, guarded]) {
      let given = 0;
      const states: string[] = [];
      const client = await connect({
        address: `127.0.0.1:${hub.embedded.grpcPort}`,
        agent: 'worker',
        token: async () => signer.sign('alice', { expires: given++ === 0 ? 2 : 60 }),
        onStateChange: (state) => states.push(state),
      });
      const { promise: renewed, resolve: go } = Promise.withResolvers<void>();
      let begun = 0;
      const worker = client.work('worker', async (task) => {
        begun++;
        await renewed;
        return `done ${task.id}`;
      });
      const result = client.request({ to: 'worker', id: 'long' });
      await until(() => states.filter((state) => state === 'connected').length === 2);
      go();
      expect((await result).text()).toBe('done long');
      expect(begun).toBe(1);
      expect(given).toBe(2);
      await (await worker).close();
      await client.close();
    }
  });
});

test('the principal of a Kubernetes service account has its namespace and name', async () => {
  const jwks = put('keys.json', keySet(signer));
  const policyFile = put(
    'policy.yaml',
    `rules:
      - { who: ['serviceaccount:agents/worker'], be: [one] }
      - { who: ['group:serviceaccounts:agents'], be: [two] }`,
  );
  const broker = await running.start({
    serviceAccounts: { issuer: ISSUER, jwks },
    auth: { policyFile },
  });
  const agent = await Agent.connect(broker, {}, await signer.sign('system:serviceaccount:agents:worker'));
  expect((await agent.attach(1, 'one')).code).toBe(OK);
  expect((await agent.attach(2, 'two')).code).toBe(OK);
  const other = await Agent.connect(broker, {}, await signer.sign('system:serviceaccount:agents:other'));
  expect((await other.attach(1, 'one')).code).toBe(7);
  expect((await statusWith(broker, await signer.sign('alice'))).details).toContain('service account');
});

describe('a client certificate', () => {
  let authority: Authority;

  beforeAll(() => {
    authority = new Authority();
  });

  test.each([
    ['cn', 'cert:agent-7'],
    ['dns', 'cert:seven.example.org'],
    ['uri', 'cert:spiffe://example.org/agent/7'],
  ])('the principal is named after the %s of the certificate', async (part, principal) => {
    const server = authority.issue();
    const broker = await running.start({
      tls: {
        certFile: put('tls.crt', server.cert),
        keyFile: put('tls.key', server.key),
        clientCaFile: put('ca.crt', authority.cert),
      },
      auth: {
        certificates: part,
        policyFile: put('policy.yaml', `rules: [{ who: ['${principal}'], publish: [planner] }]`),
      },
    });
    const names = 'DNS:seven.example.org,DNS:other,URI:spiffe://example.org/agent/7';
    const pair = authority.issue('agent-7', { names });
    const lock = credentials.createSsl(
      Buffer.from(authority.cert),
      Buffer.from(pair.key),
      Buffer.from(pair.cert),
    );
    const client = new Client(`localhost:${broker.embedded.grpcPort}`, lock);
    const locate = unaryMethod(Broker.method.locate);
    const statusFor = (mailbox: string): Promise<number> =>
      new Promise((resolve) => {
        client.makeUnaryRequest(
          locate.path,
          locate.requestSerialize,
          locate.responseDeserialize,
          { $typeName: 'agenthub.v1.LocateRequest', mailbox },
          new Metadata(),
          (error) => resolve(error?.code ?? OK),
        );
      });
    expect(await statusFor('planner')).toBe(OK);
    expect(await statusFor('another')).toBe(7);
    client.close();
  });
});

function b64(value: object): string {
  return Buffer.from(JSON.stringify(value)).toString('base64url');
}
