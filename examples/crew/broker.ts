import type { ChildProcess } from 'node:child_process';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';

const MAIN = fileURLToPath(new URL('../../src/cli/main.ts', import.meta.url));

/** A broker in its own process. */
export interface BrokerProcess {
  /** The address that clients connect to. */
  readonly address: string;
  /** The base URL of its HTTP API. */
  readonly url: string;
  readonly durability: string;
  /** Rejects with the broker's error output if it ends before it is stopped. */
  readonly died: Promise<never>;
  /** Stops the broker gracefully. Rejects if its exit code is not 0. */
  stop(): Promise<void>;
}

/** Starts a durable broker on free ports. Rejects with its error output if it can't start. */
export async function startBroker(dataDir: string, flags: readonly string[] = []): Promise<BrokerProcess> {
  const args = [MAIN, 'serve', '-o', 'json', '--data-dir', dataDir, '--port', '0', '--http-port', '0'];
  const child = spawn(process.execPath, [...args, '--log-level', 'warn', ...flags], {
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  const errorOutput = collect(child);
  const exited = once(child, 'exit').then(([code]) => code as number | null);
  let stopping = false;
  const died = exited.then((code) => {
    if (stopping) return new Promise<never>(() => {});
    throw new Error(`The broker has exited with code ${code}:\n${errorOutput().trim()}`);
  });
  const { value: line } = await Promise.race([
    createInterface(child.stdout)[Symbol.asyncIterator]().next(),
    died,
  ]);
  const { grpc, http, durability } = JSON.parse(String(line)) as Record<
    'grpc' | 'http' | 'durability',
    string
  >;
  return {
    address: grpc,
    url: `http://${http}`,
    durability,
    died,
    async stop() {
      stopping = true;
      child.kill('SIGTERM');
      const code = await exited;
      if (code !== 0)
        throw new Error(`The broker did not stop cleanly, exit code ${code}:\n${errorOutput().trim()}`);
    },
  };
}

function collect(child: ChildProcess): () => string {
  let text = '';
  child.stderr?.setEncoding('utf8').on('data', (part: string) => {
    text += part;
  });
  return () => text;
}
