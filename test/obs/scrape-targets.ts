import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import type { Server } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { create } from '@bufbuild/protobuf';
import { Client, credentials } from '@grpc/grpc-js';
import type { BrokerClusterObject } from '../../operator/controller/kinds.ts';
import { serveHttp } from '../../operator/obs/server.ts';
import { OperatorMetrics } from '../../operator/obs/metrics.ts';
import type { Hub } from '../../src/client/index.ts';
import { Admin, connect, PermanentError } from '../../src/client/index.ts';
import { systemClock } from '../../src/std/system.ts';
import { Broker as BrokerDescriptor } from '../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { ClientFrameSchema } from '../../src/wire/gen/agenthub/v1/session_pb.ts';
import { serviceDefinition } from '../../src/wire/native/service.ts';
import { CERTIFICATE, KEY } from '../support/access/certificate.ts';
import { NatsServer } from '../support/nats/server.ts';
import { freePort } from '../support/network/ports.ts';
import type { Job } from '../support/obs/prometheus.ts';
import { CliProcess, ServeProcess } from '../support/brokers/serve.ts';
import { WebhookReceiver, webhookSecret } from '../support/clients/webhook-receiver.ts';
import { runAgents } from './agent-load.ts';
import { plainJob, podMonitorJob, serviceMonitorJob } from './monitors.ts';

const BROKERS = 3;
const SHARDS = 6;
/** Long enough for a scrape to see the state before a broker is declared dead. */
const DEAD_AFTER = '5s';

interface Ports {
  readonly grpc: number;
  readonly http: number;
}

/**
 * The targets that Prometheus scrapes, all under load: three brokers and their indexer on three NATS servers, a
 * standalone broker with little memory, one with a certificate, and synthetic operator metrics.
 */
export class ScrapeTargets {
  readonly servers: NatsServer[] = [];
  readonly brokers: ServeProcess[] = [];
  readonly #dir = mkdtempSync(join(tmpdir(), 'agenthub-obs-'));
  readonly #namespacesFile = join(this.#dir, 'namespaces.yaml');
  readonly #receiver = new WebhookReceiver();
  readonly #webhookSecret = webhookSecret();
  readonly #hubs: Hub[] = [];
  readonly #ports: Ports[] = [];
  readonly #stuck: Client[] = [];
  readonly #operator = { leading: true, depth: 1, clusters: [] as BrokerClusterObject[] };
  readonly #operatorMetrics = new OperatorMetrics(() => this.#operator, systemClock);
  #standalone: ServeProcess | undefined;
  #encrypted: ServeProcess | undefined;
  #indexer: CliProcess | undefined;
  #indexerPort = 0;
  #operatorServer: { readonly server: Server; readonly port: number } | undefined;
  #stopped = false;
  #work: Promise<unknown> = Promise.resolve();

  async start(): Promise<void> {
    writeFileSync(this.#namespacesFile, 'namespaces: [{ name: acme, limits: { queued: 30 } }]');
    await this.#receiver.start();
    void this.#answerWebhooks();
    this.servers.push(...(await NatsServer.cluster(BROKERS)));
    for (let index = 0; index < BROKERS; index++) {
      this.#ports.push({ grpc: await freePort(), http: await freePort() });
      this.brokers.push(this.#serve(index));
      if (index === 0) await this.brokers[0]!.ready();
    }
    this.#standalone = new ServeProcess(join(this.#dir, 'alone'), [
      ...['--data-log', 'memory', '--service-name', 'alone', '--log-level', 'warn'],
      ...['--limits-memory-high-water-bytes', '64MiB', '--limits-sessions', '1'],
    ]);
    this.#encrypted = this.#serveEncrypted();
    await Promise.all([...this.brokers, this.#standalone, this.#encrypted].map((broker) => broker.ready()));
    this.#indexerPort = await freePort();
    this.#indexer = new CliProcess([
      ...['indexer', '--nats-servers', this.servers.map(({ url }) => url).join(',')],
      ...['--data-dir', join(this.#dir, 'indexer'), '--http-port', `${this.#indexerPort}`],
    ]);
    await this.#indexer.waitForOutput('is running');
    const { metrics, contentType } = {
      metrics: () => this.#operatorMetrics.registry.metrics(),
      contentType: this.#operatorMetrics.registry.contentType,
    };
    this.#operatorServer = await serveHttp(
      { ready: () => true, metrics: { metrics, contentType } },
      { host: '127.0.0.1', port: 0 },
    );
    await this.#load();
  }

  /** What Prometheus scrapes. The cluster and the operator have the labels that they would have on Kubernetes. */
  get jobs(): Job[] {
    return [
      serviceMonitorJob(
        'agents',
        'agenthub',
        this.#ports.map((_, index) => [`hub-${index}`, this.targetOf(index)]),
      ),
      serviceMonitorJob('agents', 'hub-indexer', [['hub-indexer-0', `127.0.0.1:${this.#indexerPort}`]]),
      plainJob('agenthub-alone', [this.#standalone!.http]),
      {
        ...plainJob('agenthub-tls', [this.#encrypted!.http]),
        scheme: 'https',
        tls_config: { insecure_skip_verify: true },
      },
      podMonitorJob(`127.0.0.1:${this.#operatorServer!.port}`),
    ];
  }

  /** The target of one of the three clustered brokers. */
  targetOf(index: number): string {
    return `127.0.0.1:${this.#ports[index]!.http}`;
  }

  /** Restarts a broker on the same ports, with a clock that is `behindMs` slow. */
  async restart(index: number, behindMs: number): Promise<void> {
    const slowClock = encodeURIComponent(`const { now } = Date; Date.now = () => now() - ${behindMs};`);
    this.brokers[index] = this.#serve(index, { NODE_OPTIONS: `--import=data:text/javascript,${slowClock}` });
    await this.brokers[index].ready();
  }

  /** Assigns a shard of one broker to another one. */
  async move(from: number, to: number): Promise<void> {
    const hub = await this.#connect(to, 'mover');
    const { shards } = await hub.call(Admin.method.listShards, {});
    const shard = shards.find(({ owner }) => owner.startsWith(`b${from}-`))!;
    await hub.call(Admin.method.moveShard, { shard: shard.shard, broker: `b${to}` });
    await hub.close({ graceMs: 0 });
  }

  /** Starts an erasure. */
  async erase(): Promise<void> {
    const hub = await this.#connect(0, 'eraser');
    await hub.erase({ header: { name: 'user', value: 'ann' } }, { until: 'started' });
  }

  /** Opens a session that never reads, on each broker. */
  attachStalledListeners(): void {
    for (const { grpc } of this.#ports) {
      const { client, call } = this.#open(`127.0.0.1:${grpc}`);
      this.#stuck.push(client);
      call.on('error', () => {});
      call.write(
        create(ClientFrameSchema, {
          hello: {},
          attach: [{ attachment: 1, mailbox: 'firehose', listener: true, consume: true }],
        }),
      );
    }
  }

  /** Makes the operator metrics report failures. */
  failOperator(): void {
    this.#operator.leading = false;
    this.#operator.clusters = [clusterWith('True', '2026-01-01T00:00:00Z')];
    this.#operatorMetrics.reconciled('unavailable', 30);
    this.#operatorMetrics.called('apply', 'none', 30_000);
  }

  async remove(): Promise<void> {
    this.#stopped = true;
    for (const client of this.#stuck) client.close();
    const running = [...this.brokers, this.#standalone, this.#encrypted, this.#indexer].filter(
      (broker) => broker !== undefined,
    );
    await Promise.all(running.map((broker) => broker.end('SIGKILL')));
    await Promise.all(this.#hubs.map((hub) => hub.close({ graceMs: 0 })));
    await this.#work;
    this.#receiver.close();
    this.#operatorServer?.server.close();
    this.#operatorServer?.server.closeAllConnections();
    await Promise.all(this.servers.map((server) => server.remove()));
    rmSync(this.#dir, { recursive: true, force: true });
  }

  #serve(index: number, env: Record<string, string> = {}): ServeProcess {
    const { grpc, http } = this.#ports[index]!;
    const flags = [
      ...['--data-log', 'jetstream', '--nats-servers', this.servers.map(({ url }) => url).join(',')],
      ...['--nats-replicas', '3', '--shards', `${SHARDS}`, '--cluster-dead-after-ms', DEAD_AFTER],
      ...['--webhooks-allow', this.#receiver.origin, '--webhooks-secrets', this.#webhookSecret],
      ...['--auth-namespaces-file', this.#namespacesFile],
      // Small limits, so that the test reaches them.
      ...['--nats-max-bytes-per-shard', '100MiB', '--retention-dead-per-mailbox', '50'],
      ...['--grpc-port', `${grpc}`, '--http-port', `${http}`, '--service-name', `b${index}`],
      ...['--limits-mailbox-depth', '150', '--delivery-backoff-initial-ms', '1ms', '--log-level', 'error'],
    ];
    return new ServeProcess(join(this.#dir, `data-${index}`), flags, env);
  }

  #serveEncrypted(): ServeProcess {
    const [cert, key] = ['tls.crt', 'tls.key'].map((name) => join(this.#dir, name)) as [string, string];
    writeFileSync(cert, CERTIFICATE);
    writeFileSync(key, KEY);
    const flags = ['--data-log', 'memory', '--tls-cert-file', cert, '--tls-key-file', key];
    return new ServeProcess(join(this.#dir, 'encrypted'), [...flags, '--log-level', 'error']);
  }

  async #connect(index: number, agent: string, namespace?: string): Promise<Hub> {
    const hub = await connect({
      address: `127.0.0.1:${this.#ports[index]!.grpc}`,
      agent,
      namespace,
      logger: false,
      publishTimeoutMs: 5000,
    });
    this.#hubs.push(hub);
    return hub;
  }

  async #load(): Promise<void> {
    const worker = await this.#connect(0, 'worker');
    await worker.work(
      'type:steady',
      async (task, context) => {
        context.progress(50);
        context.reportCost(3);
        await new Promise((resolve) => setTimeout(resolve, 2));
        return task.text();
      },
      { concurrency: 20 },
    );
    await worker.work(
      'slow',
      async (_, context) => {
        context.progress(50, 'half of it');
        await new Promise((resolve) => setTimeout(resolve, 300));
      },
      { concurrency: 20 },
    );
    await worker.work(
      'flaky',
      async (_, { attempt, step }) => {
        // The new name causes a replay warning.
        await step(`prepare-${attempt}`, () => {});
        return step('try', () => (attempt === 1 ? Promise.reject(new Error('bad luck')) : 'done'), {
          retry: false,
        });
      },
      { onChange: 'continue' },
    );
    await worker.work('picky', () => {
      throw new PermanentError('no point');
    });
    await worker.work('stuck', () => new Promise(() => {}));
    await worker.publish({ to: 'stuck', type: 'stuck' });
    await worker.work('firehose', () => 'seen', { concurrency: 50 });
    await worker.work('chatty', async (_, { emit }) => {
      await emit('one moment');
      await new Promise((resolve) => setTimeout(resolve, 200));
    });
    await worker.work('curious', (_, { suspend }) => suspend('which one?'));
    await worker.publish({ to: 'curious' });
    const requester = await this.#connect(1, 'asker');
    const tenant = await this.#connect(0, 'tenant', 'acme');
    await tenant.work('tenant', () => 'done');
    const flood = await connect({ address: this.#standalone!.grpc, agent: 'flood' });
    this.#hubs.push(flood);
    this.#work = Promise.all([
      this.#publishMix(requester),
      this.#consumeResults(requester),
      this.#streamAndSearch(),
      this.#exceedQuota(tenant),
      this.#flood(flood),
      this.#operate(),
      runAgents(worker, () => this.#stopped),
    ]);
  }

  /** Publishes tasks that succeed, fail, are refused, or have no worker. */
  async #publishMix(hub: Hub): Promise<void> {
    for (let turn = 0; !this.#stopped; turn++) {
      const steady = Array.from({ length: 20 }, () => ({
        to: 'type:steady',
        payload: 'x',
        requester: 'asker',
      }));
      const firehose = Array.from({ length: 5 }, () => ({ to: 'firehose', payload: 'y'.repeat(20_000) }));
      const unserved = Array.from({ length: turn < 3 ? 80 : 2 }, () => ({ to: 'nobody', payload: 'z' }));
      const known = { to: 'type:steady', id: 'the same', payload: 'x' };
      const others = [
        known,
        { to: 'flaky', payload: 'f' },
        { to: 'picky', payload: 'p' },
        { to: 'slow', requester: 'asker' },
      ];
      await hub.publishBatch([...steady, ...firehose, ...unserved, ...others]).catch(() => {});
      await new Promise((resolve) => setTimeout(resolve, 50));
    }
  }

  async #consumeResults(hub: Hub): Promise<void> {
    try {
      for await (const _ of hub.results()) if (this.#stopped) return;
    } catch {
      // Closed.
    }
  }

  /** Builds a backlog for two capabilities, up to the limit of the namespace. */
  async #exceedQuota(hub: Hub): Promise<void> {
    const tasks = ['type:summarize', 'type:summarize', 'type:translate'].map((to) => ({ to }));
    while (!this.#stopped) {
      await hub.publishBatch(tasks).catch(() => {});
      await new Promise((resolve) => setTimeout(resolve, 500));
    }
  }

  async #answerWebhooks(): Promise<void> {
    while (!this.#stopped) await this.#receiver.answer('/done');
  }

  /** Reads streams, requests webhooks and searches the history, over the HTTP API. */
  async #streamAndSearch(): Promise<void> {
    const call = (path: string, init: RequestInit = {}): Promise<unknown> =>
      fetch(`http://${this.targetOf(0)}/v1/${path}`, { ...init, signal: AbortSignal.timeout(2000) })
        .then((response) => response.text())
        .catch(() => new Promise((resolve) => setTimeout(resolve, 100)));
    while (!this.#stopped) {
      await call('mailboxes/chatty/tasks', { method: 'POST', headers: { accept: 'text/event-stream' } });
      await call(`mailboxes/slow/tasks?callback=${this.#receiver.origin}/done`, { method: 'POST' });
      await call('tasks?mailbox=chatty');
    }
  }

  /** Overloads the small broker, which refuses the tasks and a second session. */
  async #flood(hub: Hub): Promise<void> {
    const tasks = Array.from({ length: 500 }, () => ({ to: 'planner', payload: 'w'.repeat(100) }));
    while (!this.#stopped) {
      await hub.publishBatch(tasks).catch(() => {});
      if (Math.random() < 0.02) this.#openExtraSession();
    }
  }

  #openExtraSession(): void {
    const { client, call } = this.#open(this.#standalone!.grpc);
    call.on('error', () => client.close());
    call.on('end', () => client.close());
    call.resume();
    call.write(create(ClientFrameSchema, { hello: {} }));
  }

  #open(address: string) {
    const client = new Client(address, credentials.createInsecure(), { 'grpc.use_local_subchannel_pool': 1 });
    const { path, requestSerialize, responseDeserialize } = serviceDefinition(BrokerDescriptor).connect;
    return { client, call: client.makeBidiStreamRequest(path, requestSerialize, responseDeserialize) };
  }

  /** Synthetic operator metrics for a cluster that scales up and occasionally drains a broker. */
  async #operate(): Promise<void> {
    for (let turn = 0; !this.#stopped; turn++) {
      const drains = turn % 4 < 2;
      const before = this.#operator.clusters[0]?.status ?? {};
      const soon = new Date(Date.now() + 30_000).toISOString();
      if (this.#operator.leading) this.#operator.clusters = [clusterWith('False', drains ? soon : undefined)];
      const after = this.#operator.clusters[0]?.status ?? {};
      const events = drains ? (['Draining'] as const) : (['ScalingUp', 'Removing'] as const);
      this.#operatorMetrics.decided(
        before,
        after,
        events.map((reason) => ({ type: 'Normal', reason, message: '' })),
      );
      this.#operatorMetrics.waited(2);
      this.#operatorMetrics.called('list', '200', 12);
      this.#operatorMetrics.called('apply', '409', 30);
      this.#operatorMetrics.reconciled(this.#operator.leading ? 'ok' : 'unavailable', 40);
      await new Promise((resolve) => setTimeout(resolve, 500));
    }
  }
}

function clusterWith(failing: 'True' | 'False', deadline: string | undefined): BrokerClusterObject {
  const condition = (type: string, status: 'True' | 'False') => ({
    type,
    status,
    lastTransitionTime: '2026-01-01T00:00:00Z',
    reason: 'Test',
    message: '',
  });
  const hoursAgo = (hours: number) => new Date(Date.now() - hours * 3_600_000).toISOString();
  const since = new Date(Date.now() - 5000).toISOString();
  const drain =
    deadline === undefined
      ? {}
      : { drain: { pod: 'hub-2', uid: 'u2', cause: 'ScaleDown' as const, since, deadline } };
  return {
    apiVersion: 'agenthub.io/v1alpha1',
    kind: 'BrokerCluster',
    metadata: { namespace: 'agents', name: 'hub' },
    spec: { featureLevel: 4, backup: { schedule: '@daily', claimName: 'backups' } },
    status: {
      featureLevel: 4,
      backup: { lastSuccessTime: hoursAgo(failing === 'True' ? 40 : 2), lastFailureTime: hoursAgo(16) },
      pools: [
        {
          name: 'default',
          replicas: 3,
          ready: 3,
          updated: 3,
          desired: 3,
          scaling: { recommended: 2, reason: 'calm' },
          ...drain,
        },
      ],
      conditions: [
        condition('Available', failing === 'True' ? 'False' : 'True'),
        ...[
          'Degraded',
          'CapacityStale',
          'BackupFailed',
          'DataLost',
          'NatsColocated',
          'IndexerUnavailable',
        ].map((type) => condition(type, failing)),
        condition('Draining', deadline === undefined ? 'False' : 'True'),
      ],
    },
  };
}
