import { z } from 'zod';
import { count, countOrCores, flag } from './kinds.ts';
import { key, KIB } from './sections/builders.ts';
import { a2aSection } from './sections/a2a.ts';
import { authSection } from './sections/auth.ts';
import { clientSection } from './sections/client.ts';
import { clusterSection } from './sections/cluster.ts';
import { consoleSection } from './sections/console.ts';
import { dataSection } from './sections/data.ts';
import { deliverySection } from './sections/delivery.ts';
import { grpcSection } from './sections/grpc.ts';
import { historySection } from './sections/history.ts';
import { httpSection } from './sections/http.ts';
import { checkIssuer, jwtSection } from './sections/jwt.ts';
import { limitsSection } from './sections/limits.ts';
import { logSection } from './sections/log.ts';
import { metricsSection } from './sections/metrics.ts';
import { natsSection } from './sections/nats.ts';
import { retentionSection } from './sections/retention.ts';
import { serviceSection } from './sections/service.ts';
import { serviceAccountsSection } from './sections/service-accounts.ts';
import { sessionSection } from './sections/session.ts';
import { checkSso, ssoSection } from './sections/sso.ts';
import { stopSection } from './sections/stop.ts';
import { tlsSection } from './sections/tls.ts';
import { tracingSection } from './sections/tracing.ts';
import { webhooksSection } from './sections/webhooks.ts';
import { formatSize } from './units.ts';

/** Allowance for the fields of a message other than its largest task. */
const ENVELOPE = 64 * KIB;

/** With more processes than this, use several machines. */
const MAX_WORKERS = 64;

/** The configuration of a broker and its clients, validated, in base units. */
export type Config = z.output<ReturnType<typeof configSchema>>;

/**
 * The schema of the configuration. Durations are in milliseconds, sizes in bytes.
 *
 * @param memoryBytes memory that this process may use; the default limits are a share of it
 * @param cores cores that it may use, for `workers: auto`
 */
export function configSchema(memoryBytes: number, cores = 1) {
  return z
    .strictObject({
      service: serviceSection(),
      grpc: grpcSection(memoryBytes),
      http: httpSection(),
      a2a: a2aSection(),
      tls: tlsSection(),
      auth: authSection(),
      jwt: jwtSection(),
      sso: ssoSection(),
      serviceAccounts: serviceAccountsSection(),
      insecure: key(
        flag,
        'false',
        'Whether to accept agents without any credentials, from anywhere. Administration then needs an admin token.',
      ),
      log: logSection(),
      data: dataSection(),
      nats: natsSection(),
      cluster: clusterSection(),
      workers: key(
        countOrCores(MAX_WORKERS, cores),
        '1',
        'Number of broker processes behind these ports, to use more cores; `auto`: one per core. They form a cluster, so `data.log` must be `jetstream`. If `cluster.address` is set, process n also listens on `grpc.port` + n.',
      ),
      shards: key(
        count(1, 1024),
        '16',
        "Shards that mailboxes are spread over, and so the maximum number of brokers that can share the work. Can't be changed once the log exists.",
      ),
      limits: limitsSection(memoryBytes),
      session: sessionSection(),
      delivery: deliverySection(),
      retention: retentionSection(),
      history: historySection(),
      webhooks: webhooksSection(),
      stop: stopSection(),
      metrics: metricsSection(),
      tracing: tracingSection(),
      console: consoleSection(),
      client: clientSection(),
    })
    .superRefine(({ grpc }, check) => {
      if (grpc.maxConnectionBytes >= 2 * grpc.maxMessageBytes) return;
      check.addIssue({
        code: 'custom',
        path: ['grpc', 'maxConnectionBytes'],
        message: `must be at least 2 × grpc.maxMessageBytes, which is ${formatSize(grpc.maxMessageBytes)}`,
      });
    })
    .superRefine(({ auth, tls }, check) => {
      if (auth.certificates === 'none' || tls.clientCaFile !== undefined) return;
      const message =
        'is missing; auth.certificates needs it, because clients present no certificate without it';
      check.addIssue({ code: 'custom', path: ['tls', 'clientCaFile'], message });
    })
    .superRefine(({ sso, jwt }, check) => checkSso(check, sso, jwt))
    .superRefine(({ auth, jwt }, check) => checkIssuer(check, jwt, auth.policyFile))
    .superRefine(({ workers, data, grpc, cluster }, check) => {
      const addIssue = (path: [string, string] | [string], message: string): void =>
        check.addIssue({ code: 'custom', path, message });
      if (workers === 1) return;
      if (data.log !== 'jetstream') {
        addIssue(
          ['workers'],
          `must be 1 with data.log ${data.log}: several workers are brokers of one cluster, which share a log in NATS; ` +
            'set data.log to jetstream, and nats.servers',
        );
      } else if (cluster.address !== undefined && grpc.port === 0) {
        addIssue(
          ['grpc', 'port'],
          `can't be 0 with workers and cluster.address: the processes listen on the following ports`,
        );
      } else if (cluster.address !== undefined && portOf(cluster.address) === undefined) {
        addIssue(['cluster', 'address'], 'must end with a port: the processes listen on the following ports');
      }
    })
    .superRefine(({ data, cluster }, check) => {
      if (data.log === 'jetstream') return;
      const message = `has no effect with data.log ${data.log}, which has no pools; remove it, or set data.log to jetstream`;
      const refuse = (key: string): void =>
        check.addIssue({ code: 'custom', path: ['cluster', key], message });
      if (cluster.poolTags?.length) refuse('poolTags');
      if (cluster.poolPayloads === 'confined') refuse('poolPayloads');
    })
    .superRefine((config, check) => {
      if (config.grpc.maxMessageBytes >= config.limits.taskBytes + ENVELOPE) return;
      check.addIssue({
        code: 'custom',
        path: ['grpc', 'maxMessageBytes'],
        message: `must be at least limits.taskBytes + ${formatSize(ENVELOPE)}`,
      });
    });
}

/** The port at the end of `host:port`. */
export function portOf(address: string): number | undefined {
  const digits = /:(\d{1,5})$/.exec(address)?.[1];
  return digits === undefined ? undefined : Number(digits);
}
