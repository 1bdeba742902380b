import cluster from 'node:cluster';
import { fileURLToPath } from 'node:url';
import type { FromChild } from './messages.ts';
import type { Spawn } from './supervisor.ts';

/** The path of the child's entry point, in the source or in the package. */
const MAIN = fileURLToPath(
  new URL(`child${import.meta.url.endsWith('.ts') ? '.ts' : '.js'}`, import.meta.url),
);

/**
 * Returns a function that forks child processes with shared ports. The primary process listens, and distributes
 * connections round-robin. The children are killed when it exits.
 */
export function createSpawner(): Spawn {
  // Not the default on Windows, and `setupPrimary` freezes it.
  cluster.schedulingPolicy = cluster.SCHED_RR;
  // Configurations contain values that JSON can't represent.
  cluster.setupPrimary({ exec: MAIN, args: [], serialization: 'advanced' });
  process.once('exit', () => {
    for (const worker of Object.values(cluster.workers ?? {})) worker?.process.kill('SIGKILL');
  });
  return (onMessage, onExit) => {
    const worker = cluster.fork();
    worker.on('message', (message: FromChild) => onMessage(message));
    worker.on('error', (error) => {
      // If the process exists, `exit` reports its end, and this error only concerns a message that was not sent.
      if (worker.process.pid === undefined) onExit(`could not be started (${error.message})`);
    });
    worker.once('exit', (code, signal) =>
      onExit(signal ? `was killed by ${signal}` : `exited with code ${String(code)}`),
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
