import cluster from 'node:cluster';
import { fileURLToPath } from 'node:url';
import type { FromWorker } from './messages.ts';
import type { Spawn } from './supervisor.ts';

/** Path of the worker, from source or from the package. */
const MAIN = fileURLToPath(
  new URL(`child${import.meta.url.endsWith('.ts') ? '.ts' : '.js'}`, import.meta.url),
);

/**
 * Runs workers as child processes that share ports. This process listens, and gives them connections in turn. They
 * end with it.
 */
export function forks(): Spawn {
  // Configurations contain values that JSON can't represent.
  cluster.setupPrimary({ exec: MAIN, args: [], serialization: 'advanced' });
  cluster.schedulingPolicy = cluster.SCHED_RR;
  process.once('exit', () => {
    for (const worker of Object.values(cluster.workers ?? {})) worker?.process.kill('SIGKILL');
  });
  return (said, ended) => {
    const worker = cluster.fork();
    worker.on('message', (message: FromWorker) => said(message));
    worker.on('error', (error) => {
      // If there is a process, `exit` reports its end; this error is then only about a message that was not sent.
      if (worker.process.pid === undefined) ended(`could not be started (${error.message})`);
    });
    worker.once('exit', (code, signal) =>
      ended(signal ? `was ended by ${signal}` : `ended with code ${String(code)}`),
    );
    return {
      pid: worker.process.pid,
      send(message) {
        if (worker.isConnected()) worker.send(message, () => {});
      },
      kill() {
        worker.process.kill('SIGKILL');
      },
    };
  };
}
