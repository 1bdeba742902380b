/** A real broker for tests and demos: `agenthub/client/testing`. */
export { startBroker } from './local-broker.ts';
export type { BrokerOptions, LocalBroker } from './local-broker.ts';
