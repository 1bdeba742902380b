/**
 * A worker thread whose handlers block its event loop. Each handler first blocks until the requester has the results of
 * all earlier handlers, so a settlement that is held back deadlocks the thread.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { workerData } from 'node:worker_threads';
import { connect } from '../../../src/client/index.ts';

/** The `workerData` of the thread. */
export interface BlockingWorkerData {
  readonly address: string;
  /** What a handler awaits before it blocks. */
  readonly awaits: 'nothing' | 'a promise' | 'a timer';
  /** Shared memory in which the requester counts its results. */
  readonly results: Int32Array;
}

/** Long enough for the SDK to notice. */
const BLOCK_MS = 500;

const { address, awaits, results } = workerData as BlockingWorkerData;
let earlier = 0;

function block(): string {
  for (let count = 0; count < earlier; count = Atomics.load(results, 0)) Atomics.wait(results, 0, count);
  earlier++;
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, BLOCK_MS);
  return 'x'.repeat(10_000);
}

const hub = await connect({ address });
await hub.work('blocking', () => {
  if (awaits === 'nothing') return block();
  return (awaits === 'a timer' ? sleep(10) : Promise.resolve()).then(block);
});
