import type { ChildProcess } from 'node:child_process';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, readdirSync, readFileSync, readlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { until } from '../inbox.ts';

const ROOT = join(import.meta.dirname, '../../..');

interface Source {
  readonly name?: string;
  readonly secretName?: string;
  readonly items?: readonly { readonly key: string; readonly path: string }[];
}

interface Volume {
  readonly name: string;
  readonly configMap?: Source;
  readonly secret?: Source;
  readonly projected?: { readonly sources: readonly Omit<Volume, 'name'>[] };
}

/** A container, with the fields that a {@link LocalPod} reads. */
export interface Container {
  readonly name: string;
  readonly args?: readonly string[];
  readonly env: readonly {
    readonly name: string;
    readonly value?: string;
    readonly valueFrom?: { readonly secretKeyRef?: { readonly name: string; readonly key: string } };
  }[];
  readonly ports?: readonly { readonly name: string; readonly containerPort: number }[];
  readonly volumeMounts?: readonly { readonly name: string; readonly mountPath: string }[];
  readonly startupProbe: { readonly httpGet: { readonly path: string; readonly port: string } };
}

/** The template of a StatefulSet or a Deployment. */
export interface PodTemplate {
  readonly metadata: { readonly annotations?: Readonly<Record<string, string>> };
  readonly spec: { readonly containers: readonly Container[]; readonly volumes?: readonly Volume[] };
}

/** What a pod gets from Kubernetes. */
export interface Surroundings {
  /** The parent of the pods' folders. A pod finds the files of its predecessor. */
  readonly folder: string;
  /** The texts in a ConfigMap or a Secret. */
  readonly read: (kind: 'ConfigMap' | 'Secret', name: string) => Readonly<Record<string, string>>;
  /** The port on loopback that stands for a port of a pod. */
  readonly port: (pod: string, containerPort: number) => number;
  /** More variables. */
  readonly env?: Readonly<Record<string, string>>;
}

const PROGRAMS: Readonly<Record<string, readonly string[]>> = {
  nats: [join(ROOT, '.tools/bin/nats-server')],
  broker: [process.execPath, join(ROOT, 'src/cli/main.ts')],
  indexer: [process.execPath, join(ROOT, 'src/cli/main.ts')],
  operator: [process.execPath, join(ROOT, 'operator/main.ts')],
};

/**
 * NATS tells the other servers about a route as 127.0.0.1. With another spelling in the configuration, they don't recognize
 * it, and also connect to the address that they have learned, as on Kubernetes.
 */
const PEER_HOST = '[::ffff:127.0.0.1]';

/** A rendered pod as a process on loopback. Only its addresses and paths differ from those on Kubernetes. */
export class LocalPod {
  readonly name: string;
  readonly template: PodTemplate;
  /** Its ports on loopback, by their names in the pod. */
  readonly ports: Readonly<Record<string, number>>;
  log = '';
  private readonly child: ChildProcess;

  constructor(name: string, template: PodTemplate, { folder, read, port, env }: Surroundings) {
    const [container] = template.spec.containers as [Container];
    const { ports = [], volumeMounts = [], args = [] } = container;
    this.name = name;
    this.template = template;
    this.ports = Object.fromEntries(ports.map((each) => [each.name, port(name, each.containerPort)]));

    const root = join(folder, name);
    const mounted = new RegExp(
      `(?<![\\w/])(${volumeMounts.map((each) => each.mountPath).join('|') || '$^'})\\b`,
      'g',
    );
    const own = new RegExp(
      `(?<=0\\.0\\.0\\.0:|[pP]ort: )(${ports.map((each) => each.containerPort).join('|')})\\b`,
      'g',
    );
    const localized = (text: string): string =>
      text
        .replace(mounted, (path) => join(root, path))
        .replace(own, (number) => `${port(name, Number(number))}`)
        .replace(
          /(@|route:\/\/)?([\w-]+)\.[\w.-]+\.svc:(\d+)/g,
          (_, route = '', pod, number) =>
            `${route}${route === '' ? '127.0.0.1' : PEER_HOST}:${port(pod, Number(number))}`,
        )
        .replace(/(?<= )nats-route:\S+/g, '"$&"')
        .replaceAll('0.0.0.0', '127.0.0.1');

    for (const { name: volume, mountPath } of volumeMounts) {
      mkdirSync(join(root, mountPath), { recursive: true });
      const files = filesOf(template.spec.volumes?.find((each) => each.name === volume) ?? {}, read);
      for (const [file, text] of files) writeFileSync(join(root, mountPath, file), localized(text));
    }
    const variables: Record<string, string> = {};
    for (const { name: variable, value, valueFrom: { secretKeyRef: from } = {} } of container.env) {
      const text = from === undefined ? (value ?? name) : read('Secret', from.name)[from.key];
      if (text === undefined)
        throw new Error(`${name} can't start: the Secret lacks ${JSON.stringify(from)}`);
      variables[variable] = localized(text.replace(/\$\((\w+)\)/g, (all, other) => variables[other] ?? all));
    }
    const [command, ...first] = PROGRAMS[container.name]!;
    const { NODE_COMPILE_CACHE } = process.env;
    this.child = spawn(command!, [...first, ...args.map(localized)], {
      env: { NODE_COMPILE_CACHE, ...variables, ...env },
    });
    for (const stream of [this.child.stdout!, this.child.stderr!])
      stream.on('data', (text) => (this.log += text));
  }

  /** Calls one of its HTTP ports. */
  fetch(port: string, path: string, init?: RequestInit): Promise<Response> {
    return fetch(`http://127.0.0.1:${this.ports[port]}${path}`, init);
  }

  /** Waits until its startup probe succeeds. */
  async started(): Promise<void> {
    const { port, path } = this.template.spec.containers[0]!.startupProbe.httpGet;
    await until(async () => {
      if (this.child.exitCode !== null) throw new Error(`${this.name} has ended: ${this.log}`);
      return (await this.fetch(port, path).catch(() => undefined))?.ok === true;
    });
  }

  /** The TCP ports on which its processes listen, whether or not the pod declares them. */
  listeningPorts(): number[] {
    const sockets = new Set(socketsOf(this.child.pid!));
    const rows = ['tcp', 'tcp6'].flatMap((table) => readFileSync(`/proc/net/${table}`, 'utf8').split('\n'));
    const ports = rows
      .map((row) => row.trim().split(/\s+/))
      .filter((cells) => cells[3] === '0A' && sockets.has(`socket:[${cells[9]}]`))
      .map((cells) => Number.parseInt(cells[1]!.split(':')[1]!, 16));
    return [...new Set(ports)];
  }

  async stop(signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
    if (this.child.exitCode !== null || this.child.signalCode !== null) return;
    const ended = once(this.child, 'exit');
    this.child.kill(signal);
    await ended;
  }
}

function filesOf(volume: Omit<Volume, 'name'>, read: Surroundings['read']): (readonly [string, string])[] {
  const { configMap, secret, projected } = volume;
  if (projected !== undefined) return projected.sources.flatMap((source) => filesOf(source, read));
  const source = configMap ?? secret;
  if (source === undefined) return [];
  const texts = read(secret === undefined ? 'ConfigMap' : 'Secret', source.secretName ?? source.name!);
  return source.items?.map(({ key, path }) => [path, texts[key]!]) ?? Object.entries(texts);
}

/** The open files of a process and its descendants. */
function socketsOf(pid: number): string[] {
  const own = readdirSync(`/proc/${pid}/fd`).flatMap((fd) => {
    try {
      return readlinkSync(`/proc/${pid}/fd/${fd}`);
    } catch {
      return [];
    }
  });
  const children = readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').match(/\d+/g) ?? [];
  return [...own, ...children.map(Number).flatMap(socketsOf)];
}
