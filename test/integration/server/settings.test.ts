// @own-process for its top-level await
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { Config } from '../../../src/config/schema.ts';
import type { Settings } from '../../support/brokers/broker.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { CERTIFICATE, KEY } from '../../support/access/certificate.ts';
import { clusters } from '../../support/brokers/cluster.ts';
import { mainJob } from '../../support/load/main-job.ts';
import { NatsServer } from '../../support/nats/server.ts';
import { OtlpReceiver } from '../../support/obs/otlp.ts';
import { keySet, Signer, trustingIssuer } from '../../support/access/signer.ts';

type Value = string | number | boolean;
/** Sections of which this test sets only some keys, or none: they concern clients, or need servers or files. */
type ExcludedSection =
  | 'workers'
  | 'client'
  | 'log'
  | 'nats'
  | 'cluster'
  | 'tls'
  | 'auth'
  | 'jwt'
  | 'serviceAccounts';
/** All other keys. A new key is a type error here until it has a value. */
type Others = {
  readonly [Section in Exclude<keyof Config, ExcludedSection>]: Config[Section] extends object
    ? Readonly<Record<Exclude<keyof Config[Section], 'dir'>, Value>>
    : Value;
};

const collector = await OtlpReceiver.start();

/** Non-default values that are just sufficient for `mainJob`. */
const OTHERS: Others = {
  service: { name: 'one', version: '9.9.9', environment: 'production' },
  grpc: {
    host: 'localhost',
    port: 0,
    maxMessageBytes: '5MiB',
    keepaliveMs: '1s',
    keepaliveTimeoutMs: '5s',
    maxConnectionAgeMs: '1s',
    maxConnectionAgeGraceMs: '1m',
    maxConcurrentStreams: 10,
    maxConnections: 10,
    idleTimeoutMs: '1s',
    requestTimeoutMs: '5s',
    maxConnectionBytes: '16MiB',
    maxBufferBytes: '16MiB',
    handshakeTimeoutMs: '5s',
  },
  http: {
    host: 'localhost',
    port: 0,
    privateHost: 'localhost',
    privatePort: 0,
    maxConnections: 10,
    maxBodyBytes: 0,
    requestTimeoutMs: '5s',
    idleTimeoutMs: '1s',
  },
  insecure: true,
  data: { log: 'file', sync: 'interval', syncIntervalMs: '1ms', segmentBytes: '1MiB', maxBytes: '64MiB' },
  shards: 1,
  limits: {
    taskBytes: '1KiB',
    batchTasks: 2,
    sessions: 2,
    agentsPerSession: 2,
    sessionsPerPrincipal: 2,
    agentsPerPrincipal: 2,
    queuedBytesPerPrincipal: '64KiB',
    attachmentsPerSession: 2,
    window: 1,
    mailboxes: 10,
    mailboxDepth: 2,
    mailboxBytes: '1MiB',
    memoryHighWaterBytes: '4GiB',
  },
  session: { heartbeatMs: '50ms', timeoutMs: '1m', graceMs: 0 },
  delivery: {
    maxAttempts: 2,
    backoffInitialMs: '1ms',
    backoffMaxMs: '2ms',
    maxRunMs: '1m',
    maxOutageMs: '1m',
    setAsideAfter: 1,
    balance: 'capacity',
    throttles: 'type:*=1, clerk=100/1s',
    throttlesFile: '/dev/null',
  },
  retention: { taskMs: '1m', resultMs: '1m', deadLetterMs: '1m', deadPerMailbox: 0, resultsPerMailbox: 2 },
  stop: { deadlineMs: 0 },
  metrics: { taskTypes: 1, namespaces: 1, public: true },
  tracing: { endpoint: collector.address, ratio: 0.5 },
};

afterAll(() => collector.close());

describe('a standalone broker', () => {
  const { start } = brokers();

  test.each(Object.entries(OTHERS))(
    'tasks are processed with non-default values in the section %s',
    async (section, values: Settings[string]) => {
      const broker = await start({ [section]: values });
      await mainJob(broker);
      const { httpPort, privateHttpPort = httpPort } = broker.embedded;
      expect((await fetch(`http://127.0.0.1:${privateHttpPort}/metrics`)).status).toBe(200);
    },
  );
});

describe('a cluster', () => {
  const { start } = clusters();
  const dir = mkdtempSync(join(tmpdir(), 'agenthub-settings-'));
  let nats: NatsServer;

  beforeAll(async () => {
    nats = await NatsServer.start();
  });

  afterAll(async () => {
    await nats.remove();
    rmSync(dir, { recursive: true });
  });

  test('tasks are processed with all non-default values at once, in a namespace and over TLS', async () => {
    const put = (name: string, text: string): string => {
      writeFileSync(join(dir, name), text);
      return join(dir, name);
    };
    const signer = await Signer.make();
    const { data: _, ...others } = OTHERS;
    const { brokers } = await start(nats, 2, {
      ...others,
      tls: { certFile: put('tls.crt', CERTIFICATE), keyFile: put('tls.key', KEY) },
      jwt: { ...trustingIssuer(put('keys.json', keySet(signer))), namespaceClaim: 'tenant' },
    });
    const token = await signer.sign('someone', { tenant: 'acme' });
    await mainJob(brokers[0]!, brokers[1], { token, tls: { ca: CERTIFICATE } });
  });
});
