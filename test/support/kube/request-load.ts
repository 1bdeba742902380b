import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import type { KubeCluster } from './cluster.ts';
import type { KubeHub } from './hub.ts';
import { AGENTHUB_IMAGE } from './images.ts';
import type { Intensity, Tally } from './request-load-pod.ts';

const PROGRAM = readFileSync(new URL('request-load-pod.ts', import.meta.url), 'utf8');
const PORT = 8000;
const POLL_MS = 500;

/** Callers and workers of one capability, in a pod beside the brokers. */
export class RequestLoad {
  readonly #url: string;

  /** Starts the pod, which sends nothing until {@link set} is called. */
  static async start(cluster: KubeCluster, hub: KubeHub, capability: string): Promise<RequestLoad> {
    const container = {
      name: 'load',
      image: AGENTHUB_IMAGE,
      command: ['node', '/load/main.mts', '/app/dist/client/index.js', 'hub:50051', capability, `${PORT}`],
      env: [{ name: 'TOKEN', valueFrom: { secretKeyRef: { name: 'hub-agent-token', key: 'token' } } }],
      resources: { requests: { cpu: '500m' } },
      readinessProbe: { tcpSocket: { port: PORT }, periodSeconds: 1 },
      volumeMounts: [{ name: 'load', mountPath: '/load' }],
    };
    const spec = {
      restartPolicy: 'Never',
      containers: [container],
      volumes: [{ name: 'load', configMap: { name: 'load' } }],
    };
    const common = { apiVersion: 'v1', metadata: { name: 'load' } };
    await hub.apply(JSON.stringify({ ...common, kind: 'ConfigMap', data: { 'main.mts': PROGRAM } }));
    await hub.apply(JSON.stringify({ ...common, kind: 'Pod', spec }));
    await hub.wait('pod/load', '--for=condition=Ready');
    const port = await cluster.reach(await hub.field('pod/load', '.status.podIP'), PORT);
    return new RequestLoad(`http://127.0.0.1:${port}`);
  }

  private constructor(url: string) {
    this.#url = url;
  }

  async set(intensity: Intensity): Promise<void> {
    await this.#tally({ method: 'PUT', body: JSON.stringify(intensity) });
  }

  /** The results per second during the next `seconds`. */
  async throughput(seconds: number): Promise<number> {
    const { answered } = await this.#tally();
    const start = performance.now();
    await sleep(seconds * 1000);
    return (((await this.#tally()).answered - answered) * 1000) / (performance.now() - start);
  }

  /** Stops sending, and waits until every request has its result. Returns the number of requests. */
  async finish(): Promise<number> {
    await this.set({ callers: 0, pauseMs: 0 });
    for (;;) {
      const { sent, answered } = await this.#tally();
      if (answered === sent) return sent;
      await sleep(POLL_MS);
    }
  }

  /** Fails if any request has failed. */
  async #tally(request: RequestInit = {}): Promise<Tally> {
    const response = await fetch(this.#url, { ...request, headers: { connection: 'close' } });
    const tally = (await response.json()) as Tally;
    assert.equal(tally.faults.join('\n'), '');
    return tally;
  }
}
