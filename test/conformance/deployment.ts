import type { TestBroker } from '../support/broker.ts';

/** A broker, or several that form a cluster. */
export interface Deployment {
  readonly brokers: readonly TestBroker[];
  /** The broker that requesters connect to. */
  readonly near: TestBroker;
  /** The broker that workers connect to. */
  readonly far: TestBroker;
  /** A new agent name. If there is a third broker, that broker owns its mailbox. */
  name(what: string): string;
  remove(): Promise<void>;
}
