import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import type { Hub } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { install, KubeHub } from './hub.ts';
import type { KubeCluster } from './cluster.ts';
import { installKeda } from './keda.ts';
import { summarizerImage } from './optional-images.ts';

const MANUAL = readFileSync(new URL('../../../docs/operating/autoscaling.md', import.meta.url), 'utf8');

/** The agent of examples/kubernetes, deployed with the commands in docs/operating/autoscaling.md. */
export class AutoscaledAgent {
  readonly hub: KubeHub;
  private readonly cluster: KubeCluster;

  constructor(cluster: KubeCluster) {
    this.cluster = cluster;
    this.hub = new KubeHub(cluster);
  }

  /** Deploys everything, with a short cooldown period. */
  async deploy(): Promise<void> {
    const { cluster, hub } = this;
    await cluster.loadImage(await summarizerImage());
    await Promise.all([installKeda(cluster), install(cluster, { set: ',operator.replicas=1' })]);
    await this.runSection('2. Create a cluster');
    await hub.kubectl('label', 'namespace/agents', 'pod-security.kubernetes.io/enforce=restricted');
    await this.runSection('3. Deploy the agent');
    await hub.kubectl(
      'patch',
      'scaledobject/summarizer',
      '--type=merge',
      '--patch={"spec":{"cooldownPeriod":3}}',
    );
  }

  /** Connects as an administrator. */
  async connect(): Promise<Hub> {
    const address = `127.0.0.1:${await this.cluster.forward('hub', 50_051, 'agents')}`;
    return connect({ address, token: await this.hub.secret('hub-internal', 'admin-token'), agent: 'author' });
  }

  /** Waits until the Deployment wants this many pods. */
  scaledTo(replicas: number): Promise<void> {
    return this.hub.wait('deployment/summarizer', `--for=jsonpath={.spec.replicas}=${replicas}`);
  }

  /** Waits until the Deployment is scaled to zero, and its pods have exited. */
  async stopped(): Promise<void> {
    await this.scaledTo(0);
    await this.hub.wait('pods', '--selector=app=summarizer', '--for=delete');
  }

  private async runSection(heading: string): Promise<void> {
    const commands = /```sh\n(.*?)```/s.exec(MANUAL.split(`# ${heading}\n`)[1] ?? '')?.[1];
    assert(commands, `the manual has no commands under "${heading}"`);
    await this.cluster.exec('env', ['REGISTRY=localhost', 'bash', '-eo', 'pipefail', '-c', commands]);
  }
}
