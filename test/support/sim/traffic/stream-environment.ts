import type { Broker } from '../../../../src/broker/broker.ts';
import type { ClientEnvironment } from './client.ts';

/** The simulation, as readers and answerers see it. */
export interface StreamEnvironment extends ClientEnvironment {
  /** The brokers that accept calls now. */
  readonly brokers: readonly Broker[];
  trace(line: () => string): void;
}
