/** Runs the Compose file of the manual without a Docker engine: Compose resolves the file, and a pod runs its service. */
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';

const ROOT = join(import.meta.dirname, '../../..');

/** A service as `docker compose config` prints it. */
export interface ComposeService {
  readonly image: string;
  readonly command: readonly string[];
  readonly environment: Readonly<Record<string, string>>;
  readonly ports: readonly { readonly published: string; readonly target: number }[];
  readonly volumes: readonly { readonly source: string; readonly target: string }[];
}

/** The broker of the install page, with these variables. Throws if Compose refuses the file. */
export function composedBroker(variables: Readonly<Record<string, string>>): ComposeService {
  const page = readFileSync(join(ROOT, 'docs/start/install.md'), 'utf8');
  const [, input] = /^# compose\.yaml\n(.*?)^```/ms.exec(page)!;
  const resolved = execFileSync(
    join(ROOT, '.tools/bin/docker-compose'),
    ['--project-name=test', '--file=-', '--env-file=/dev/null', 'config', '--format=json'],
    { input, env: variables, encoding: 'utf8', stdio: 'pipe' },
  );
  return JSON.parse(resolved).services.broker;
}

/** The manifests of a pod that runs a service as the image's user, a claim for its volume, and a Service for its ports. */
export function manifestsOf(name: string, service: ComposeService): string {
  const { image, command, environment, ports, volumes } = service;
  const { source, target } = volumes[0]!;
  const container = { image, imagePullPolicy: 'Never' };
  // Docker gives a new volume the content, the owner and the mode of the image's folder.
  const createVolume = {
    ...container,
    name: 'create-volume',
    command: ['sh', '-c', `[ -e /volumes/${source} ] || cp -a ${target} /volumes/${source}`],
    securityContext: { runAsUser: 0 },
    volumeMounts: [{ name, mountPath: '/volumes' }],
  };
  const main = {
    ...container,
    name,
    args: command,
    env: Object.entries(environment).map(([variable, value]) => ({ name: variable, value })),
    volumeMounts: [{ name, subPath: source, mountPath: target }],
    readinessProbe: { httpGet: { path: '/readyz', port: 8080 }, periodSeconds: 1 },
  };
  const specs = {
    PersistentVolumeClaim: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } },
    Service: {
      selector: { app: name },
      // Like a port of Docker, it forwards as soon as the container exists.
      publishNotReadyAddresses: true,
      ports: ports.map((port) => ({
        name: port.published,
        port: Number(port.published),
        targetPort: port.target,
      })),
    },
    Pod: {
      initContainers: [createVolume],
      containers: [main],
      volumes: [{ name, persistentVolumeClaim: { claimName: name } }],
    },
  };
  const metadata = { name, labels: { app: name } };
  const items = Object.entries(specs).map(([kind, spec]) => ({ apiVersion: 'v1', kind, metadata, spec }));
  return JSON.stringify({ apiVersion: 'v1', kind: 'List', items });
}
