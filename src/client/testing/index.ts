/** A real broker for tests and demos, and a harness for handlers: `agenthub/client/testing`. */
export { startBroker } from './local-broker.ts';
export type { BrokerOptions, LocalBroker } from './local-broker.ts';
export { startHarness } from './harness.ts';
export type { ChangeOptions, Harness, RunOptions } from './harness.ts';
export type { Finding } from './change-check.ts';
export type { StartWorkers } from './app-worker.ts';
export { OnBehalfOf } from './script.ts';
export type { Answers, Inputs } from './script.ts';
export type { TaskRun } from './trial.ts';
