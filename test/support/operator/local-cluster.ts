import { randomUUID } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { SecretObject } from '../../../operator/controller/kinds.ts';
import { natsKeysOf, routePasswordsOf, viewSecret } from '../../../operator/controller/observe.ts';
import { NATS_PORTS, PORTS, ROTATE_NATS } from '../../../operator/plan/context.ts';
import { rotated } from '../../../operator/plan/nats/keys.ts';
import { plan } from '../../../operator/plan/plan.ts';
import type { Plan } from '../../../operator/plan/plan.ts';
import { viewPod } from '../../../operator/plan/pod-view.ts';
import type { Child } from '../../../operator/plan/resources/child.ts';
import type { Snapshot } from '../../../operator/plan/snapshot.ts';
import { newNatsSeed } from '../../../operator/plan/nats/seeds.ts';
import { cluster, newClusterSnapshot, START } from '../../operator/plan/support.ts';
import { until } from '../inbox.ts';
import { NatsServer } from '../nats/server.ts';
import { freePort } from '../network/ports.ts';
import { LocalPod } from './local-pod.ts';
import type { PodTemplate } from './local-pod.ts';

type Texts = Readonly<Record<string, string>>;

/** The pods of managed NATS, by default. */
export const SERVERS = ['hub-nats-0', 'hub-nats-1', 'hub-nats-2'];
/** The connections between two servers: a pool of three, and one for the system account. */
const ROUTES_PER_PEER = 4;

/** A BrokerCluster `hub` whose plans are executed in memory, and whose pods are real processes on loopback. */
export class LocalCluster implements AsyncDisposable {
  /** The operator's decisions. Nothing but the objects is kept between two of them, as after a restart of the operator. */
  planner: (snapshot: Snapshot) => Plan = plan;
  readonly annotations: Record<string, string> = {};
  readonly secrets = new Map<string, Texts>();
  readonly pods = new Map<string, LocalPod>();
  children: readonly Child[] = [];
  private readonly spec: object;
  private readonly folder = mkdtempSync(join(tmpdir(), 'agenthub-pods-'));
  private readonly ports = new Map<string, number>();

  constructor(spec: object = {}) {
    this.spec = spec;
  }

  /** Reconciles until no Secret changes, and returns the last plan. It starts and stops no pod. */
  reconcile(): Plan {
    const planned = this.planner(this.snapshot());
    const { create, addRoutePasswords, apply, rotate } = planned;
    for (const { metadata, stringData, data = {} } of create)
      this.secrets.set(metadata.name, (stringData as Texts) ?? recoded(data as Texts, 'base64', 'utf8'));
    if (addRoutePasswords !== undefined)
      this.secrets.set('hub-nats-routes', { ...this.secrets.get('hub-nats-routes'), ...addRoutePasswords });
    const id = ({ kind, metadata }: Child): string => `${kind} ${metadata.name}`;
    const isUnchanged = apply.every((next) => JSON.stringify(this.children).includes(JSON.stringify(next)));
    this.children = [...new Map([...this.children, ...apply].map((each) => [id(each), each])).values()];
    if (rotate !== undefined) {
      const before = this.secrets.get('hub-nats-credentials')!;
      this.secrets.set(
        'hub-nats-credentials',
        rotated(before, rotate, this.annotations[ROTATE_NATS]!, newNatsSeed)!,
      );
    }
    return isUnchanged && create.length === 0 && !addRoutePasswords && !rotate ? planned : this.reconcile();
  }

  /** Starts pods from the current templates in place of any old ones, and waits until they have started. */
  async start(...names: string[]): Promise<void> {
    for (const pod of [...SERVERS, ...names]) {
      for (const port of [...Object.values(NATS_PORTS), ...Object.values(PORTS)])
        if (!this.ports.has(`${pod}:${port}`)) this.ports.set(`${pod}:${port}`, await freePort());
    }
    await Promise.all(names.map(async (name) => this.pods.get(name)?.stop('SIGINT')));
    for (const name of names) {
      const owner = this.children.find(
        ({ metadata, spec }) => metadata.name === name.replace(/-\d+$/, '') && 'template' in (spec ?? {}),
      );
      const pod = new LocalPod(name, (owner!.spec as { template: PodTemplate }).template, {
        folder: this.folder,
        read: (kind, object) =>
          kind === 'Secret'
            ? (this.secrets.get(object) ?? {})
            : (this.children.find((each) => each.kind === kind && each.metadata.name === object)![
                'data'
              ] as Texts),
        // The ports of a broker's processes follow its gRPC port.
        port: (of, port) =>
          this.ports.get(`${of}:${port}`) ?? this.ports.get(`${of}:${PORTS.grpc}`)! + port - PORTS.grpc,
      });
      this.pods.set(name, pod);
    }
    await Promise.all(names.map((name) => this.pods.get(name)!.started()));
  }

  /** Replaces NATS servers as the operator decides, and returns their names. After each one, all routes must exist. */
  async rollServers(): Promise<string[]> {
    const next = this.reconcile().removePods[0]?.pod.name;
    if (next === undefined) return [];
    await this.start(next);
    await this.connected();
    return [next, ...(await this.rollServers())];
  }

  /** Waits until each NATS server has all its routes to the others. */
  async connected(): Promise<void> {
    const isComplete = async (name: string): Promise<boolean> =>
      (await this.peersOf(name)).filter((peer) => SERVERS.includes(peer)).length === 2 * ROUTES_PER_PEER;
    await until(async () => (await Promise.all(SERVERS.map(isComplete))).every(Boolean));
  }

  /** The name of the server at the other end of each route of a server. */
  async peersOf(name: string): Promise<string[]> {
    const response = await this.pods.get(name)!.fetch('monitor', '/routez');
    const { routes } = (await response.json()) as { routes: { remote_name: string }[] };
    return routes.map((route) => route.remote_name);
  }

  /** Starts a NATS server `foreign` that keeps trying to join the cluster through these servers. */
  async foreignServer(names = SERVERS, password?: string): Promise<NatsServer> {
    const user = password === undefined ? '' : `route:${password}@`;
    const routes = names.map((name) => `"nats://${user}127.0.0.1:${this.pods.get(name)!.ports['cluster']}"`);
    return NatsServer.start({
      jetstream: false,
      more: `server_name: foreign
        accounts { AGENTHUB {}, SYS {} }
        system_account: SYS
        cluster { name: hub, listen: "127.0.0.1:${await freePort()}", routes: [${routes.join()}] }`,
    });
  }

  /** Whether a server lets a foreign one join. */
  async admits(name: string, password?: string): Promise<boolean> {
    const foreign = await this.foreignServer([name], password);
    const hasJoined = async (): Promise<boolean> => (await this.peersOf(name)).includes('foreign');
    try {
      await until(async () => foreign.log.includes('Authorization Violation') || (await hasJoined()));
      return await hasJoined();
    } finally {
      await foreign.remove();
      await until(async () => !(await hasJoined()));
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([...this.pods.values()].map((pod) => pod.stop()));
    rmSync(this.folder, { recursive: true, force: true });
  }

  /** The plan sees only the NATS servers, and takes them for ready. */
  private snapshot(): Snapshot {
    const hub = cluster(this.spec, { annotations: this.annotations });
    const secrets = new Map(
      [...this.secrets].map(([name, texts]) => [
        name,
        { metadata: { name }, data: recoded(texts, 'utf8', 'base64') } as SecretObject,
      ]),
    );
    const natsPods = SERVERS.flatMap((name) => {
      const template = this.pods.get(name)?.template;
      const status = { conditions: [{ type: 'Ready', status: 'True' }] };
      const pod = { metadata: { ...template?.metadata, name }, spec: template?.spec, status };
      return template === undefined ? [] : viewPod(pod as never, START, 'nats')!;
    });
    return {
      ...newClusterSnapshot(hub),
      children: this.children,
      natsPods,
      secrets: Object.fromEntries([...secrets].map(([name, secret]) => [name, viewSecret(secret)])),
      natsKeys: natsKeysOf(hub, secrets),
      routePasswords: () => routePasswordsOf(hub, secrets),
      token: randomUUID,
      natsSeed: newNatsSeed,
    };
  }
}

function recoded(texts: Texts, from: BufferEncoding, to: BufferEncoding): Texts {
  return Object.fromEntries(
    Object.entries(texts).map(([key, text]) => [key, Buffer.from(text, from).toString(to)]),
  );
}
