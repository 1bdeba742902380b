import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, symlinkSync } from 'node:fs';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { brokerClusterCrd } from '../../../operator/api/crd.ts';
import type { KubeObject } from '../../../operator/api/object.ts';
import { BROKER_CLUSTER } from '../../../operator/controller/kinds.ts';
import type { KubeClient } from '../../../operator/kube/client.ts';
import { PORTS } from '../../../operator/plan/context.ts';
import { writeCapacity } from '../../../src/wire/documents/capacity.ts';
import { FakeWorkloads } from '../../support/operator/fake-workloads.ts';
import { KubeApiServer } from '../../support/operator/kube-apiserver.ts';
import { kubeClient } from '../../support/operator/kube-client.ts';
import { CUSTOM_RESOURCE_DEFINITION } from '../../support/operator/kube-objects.ts';
import { MemoryCap } from '../../support/brokers/memory-cap.ts';
import { freePort } from '../../support/network/ports.ts';

const NAMESPACE = { apiVersion: 'v1', kind: 'Namespace', plural: 'namespaces', namespaced: false };
const ROOT = join(import.meta.dirname, '../../..');
/** The chart's limit, from which Node derives the size of its heap. */
const MEMORY_LIMIT_BYTES = 384 * 2 ** 20;
const COUNTS = [1, 10, 100];
const WARM_MS = 90_000;
const MEASURED_MS = 120_000;
const HOUR_MS = 3_600_000;
const TICKS_PER_SECOND = 100;
/** Pods of the first cluster have the loopback addresses 127.1.…. */
const FIRST_NETWORK = 1;

/**
 * Measures the idle operator's resource use by the number of default BrokerClusters (three brokers, three NATS servers,
 * autoscaling), on a real API server without nodes, with fake brokers that only report their load.
 */
export async function operatorCost(): Promise<string[]> {
  const rows = [
    '| BrokerClusters | CPU, ms/s | memory, MiB | peak, MiB | calls of the API server an hour | of them writes |',
  ];
  rows.push('| --- | --- | --- | --- | --- | --- |');
  const folder = mkdtempSync(join(tmpdir(), 'agenthub-operator-'));
  try {
    const main = compile(folder);
    for (const count of COUNTS) {
      const { cpu, memory, peak, calls, writes } = await measured(main, count);
      rows.push(
        `| ${count} | ${cpu.toFixed(1)} | ${Math.round(memory)} | ${Math.round(peak)} | ${Math.round(calls)} | ${Math.round(writes)} |`,
      );
    }
  } finally {
    rmSync(folder, { recursive: true });
  }
  return rows;
}

/** Compiles the operator as for the image, because stripping types at run time takes memory. Returns its entry point. */
function compile(folder: string): string {
  for (const name of ['node_modules', 'package.json']) symlinkSync(join(ROOT, name), join(folder, name));
  const args = ['-p', 'tsconfig.operator.json', '--outDir', join(folder, 'dist'), '--noCheck'];
  execFileSync(join(ROOT, 'node_modules/.bin/tsc'), args, { cwd: ROOT, stdio: 'inherit' });
  return join(folder, 'dist/operator/main.js');
}

async function measured(main: string, count: number): Promise<Cost> {
  const server = await KubeApiServer.start();
  const kube = kubeClient(server.kubeconfig());
  const networks = new Map<string, FakeWorkloads>();
  const brokers = createServer((request, response) => {
    const ip = request.socket.localAddress ?? '';
    const token = request.headers.authorization;
    const workloads = networks.get(ip.split('.').slice(0, 2).join('.'));
    if (workloads === undefined) return void response.writeHead(404).end();
    const pod = { ip, port: PORTS.http, token };
    const body =
      request.url === '/drain'
        ? workloads.drainStatus(pod).then((status) => JSON.stringify(status))
        : workloads.capacity(pod).then(writeCapacity);
    body.then(
      (text) => response.end(text),
      () => response.writeHead(503).end(),
    );
  });
  brokers.listen(PORTS.http, '0.0.0.0');
  await once(brokers, 'listening');
  const port = await freePort();
  using cap = new MemoryCap(MEMORY_LIMIT_BYTES);
  const [command, ...args] = [...cap.prefix, process.execPath, main];
  const operator = spawn(command, args, {
    env: {
      ...process.env,
      KUBECONFIG: server.kubeconfig(),
      AGENTHUB_OPERATOR_HTTP_PORT: `${port}`,
      AGENTHUB_OPERATOR_LOG_LEVEL: 'error',
      AGENTHUB_OPERATOR_WATCH_NODES: 'false',
    },
    stdio: 'inherit',
  });
  const exited = once(operator, 'exit');
  try {
    await kube.create(CUSTOM_RESOURCE_DEFINITION, brokerClusterCrd() as KubeObject);
    while (!(await kube.serves(BROKER_CLUSTER))) await sleep(100);
    for (let at = 0; at < count; at++) {
      const namespace = `agents-${at}`;
      const network = `127.${FIRST_NETWORK + at}`;
      await kube.create(NAMESPACE, { apiVersion: 'v1', kind: 'Namespace', metadata: { name: namespace } });
      networks.set(network, new FakeWorkloads(kube, namespace, network));
      await kube.create(BROKER_CLUSTER, {
        apiVersion: BROKER_CLUSTER.apiVersion,
        kind: BROKER_CLUSTER.kind,
        metadata: { name: 'hub', namespace },
        spec: { image: 'agenthub:1', pools: [{ name: 'default', minReplicas: 3 }] },
      });
    }
    await untilReady(kube, networks);
    await sleep(WARM_MS);
    const before = await read(operator.pid!, port);
    await sleep(MEASURED_MS);
    const after = await read(operator.pid!, port);
    const perHour = (part: 'calls' | 'writes'): number =>
      ((after[part] - before[part]) * HOUR_MS) / MEASURED_MS;
    return {
      cpu: ((after.cpu - before.cpu) * 1000) / (MEASURED_MS / 1000),
      memory: after.memory,
      peak: after.peak,
      calls: perHour('calls'),
      writes: perHour('writes'),
    };
  } finally {
    operator.kill();
    await exited;
    brokers.close();
    brokers.closeAllConnections();
    kube.close();
    await server.remove();
  }
}

interface Cost {
  /** CPU time of all threads: seconds in a sample, milliseconds per second in the result. */
  readonly cpu: number;
  /** Resident memory in MiB. */
  readonly memory: number;
  /** The highest resident memory since the start, in MiB. */
  readonly peak: number;
  readonly calls: number;
  readonly writes: number;
}

/** Steps the fake workloads until all clusters are ready. */
async function untilReady(kube: KubeClient, networks: ReadonlyMap<string, FakeWorkloads>): Promise<void> {
  for (;;) {
    const { items } = await kube.list(BROKER_CLUSTER, {});
    const waiting = items.filter((object) => object.status?.phase !== 'Ready');
    if (waiting.length === 0) return;
    for (const { metadata } of waiting) {
      const at = Number(metadata.namespace?.split('-').at(-1)) + FIRST_NETWORK;
      // A concurrent write of the operator may cause a conflict.
      await networks
        .get(`127.${at}`)
        ?.step()
        .catch(() => undefined);
    }
    await sleep(200);
  }
}

async function read(pid: number, port: number): Promise<Cost> {
  const text = await (await fetch(`http://127.0.0.1:${port}/metrics`)).text();
  let calls = 0;
  let writes = 0;
  for (const [, verb, value] of text.matchAll(
    /^agenthub_operator_api_calls_total\{verb="(\w+)".*\} (\d+)$/gm,
  )) {
    calls += Number(value);
    if (!['get', 'list', 'watch'].includes(verb ?? '')) writes += Number(value);
  }
  const stat = readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ')[1]!.split(' ');
  const status = readFileSync(`/proc/${pid}/status`, 'utf8');
  return {
    cpu: (Number(stat[11]) + Number(stat[12])) / TICKS_PER_SECOND,
    memory: Number(/^VmRSS:\s+(\d+)/m.exec(status)?.[1]) / 1024,
    peak: Number(/^VmHWM:\s+(\d+)/m.exec(status)?.[1]) / 1024,
    calls,
    writes,
  };
}
