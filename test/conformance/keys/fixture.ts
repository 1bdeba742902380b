import { afterAll, afterEach, beforeAll } from '@jest/globals';
import type { Hub } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import type { TestBroker } from '../../support/brokers/broker.ts';
import type { Deployment } from '../deployment.ts';
import { TestMailbox } from './test-mailbox.ts';

/** A delay that no test waits for, in milliseconds. */
export const HOUR = 3_600_000;

/** A deployment that tests share. Its clients are closed after each test. */
export interface KeysFixture {
  readonly deployment: Deployment;
  /** Opens a mailbox; by default a new capability. */
  mailbox(name?: string): Promise<TestMailbox>;
  connect(broker: TestBroker, agent?: string): Promise<Hub>;
}

/** Registers the hooks that start and remove the deployment of the enclosing block. */
export function keysFixture(deploy: () => Promise<Deployment>): KeysFixture {
  let deployed: Deployment | undefined;
  const hubs: Hub[] = [];
  beforeAll(async () => {
    deployed = await deploy();
  });
  afterEach(async () => {
    await Promise.all(hubs.splice(0).map((hub) => hub.close({ graceMs: 0 })));
  });
  afterAll(() => deployed?.remove());

  const fixture: KeysFixture = {
    get deployment() {
      if (!deployed) throw new Error('nothing is deployed');
      return deployed;
    },
    async mailbox(name) {
      const { deployment } = fixture;
      const requester = await fixture.connect(deployment.near, deployment.name('asker'));
      const connectWorker = (broker = deployment.far): Promise<Hub> => fixture.connect(broker);
      return new TestMailbox(name ?? `type:${deployment.name('chat')}`, requester, connectWorker);
    },
    async connect(broker, agent = '') {
      const hub = await connect({ address: addressOf(broker), agent, logger: false });
      hubs.push(hub);
      return hub;
    },
  };
  return fixture;
}

/** The gRPC address of a running broker. */
export function addressOf({ embedded }: TestBroker): string {
  return `127.0.0.1:${embedded.grpcPort}`;
}
