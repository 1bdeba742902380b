/** Support agents, whose workers have the SDK of a release or of this checkout. */
import { randomUUID } from 'node:crypto';
import { readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { NO_TELEMETRY, pythonOf } from '../../support/frameworks/environments.ts';
import { SupportServices } from '../../support/frameworks/support-services.ts';
import type { BrokerProcess, Sandbox } from '../sandbox.ts';
import type { Version } from '../versions.ts';
import { CURRENT, programFor } from '../versions.ts';
import { pythonPath, WorkerProcess } from './worker-process.ts';

export type Agent = {
  readonly name: string;
  readonly file: string;
  /** Default: examples/support of the release. */
  readonly folder?: string;
  /** For a program in Python. */
  readonly environment?: string;
  /** For a program in TypeScript. */
  readonly args?: readonly string[];
};

const IN_PYTHON = [
  { name: 'Pydantic AI', file: 'with_pydantic_ai.py', environment: 'pydantic-ai' },
  { name: 'OpenAI Agents', file: 'with_openai_agents.py', environment: 'openai-agents' },
  { name: 'LangChain', file: 'with_langchain.py', environment: 'langchain' },
  { name: 'LangGraph', file: 'with_langgraph.py', environment: 'langchain' },
];
const STATEFUL = join(import.meta.dirname, 'stateful');

/** The examples of a release. */
export const AGENTS: readonly Agent[] = [...IN_PYTHON, { name: 'the AI SDK', file: 'with-ai-sdk.ts' }];

/** Agents that take the order's id from their declared state. They need replay version 2. */
export const STATEFUL_AGENTS: readonly Agent[] = [
  ...IN_PYTHON,
  { name: 'Deep Agents', file: 'with_deepagents.py', environment: 'langchain' },
  { name: 'the AI SDK', file: 'main.ts' },
].map((agent) => ({ ...agent, folder: STATEFUL }));

/** A stateful agent that serves only chats with `parts`. */
export const UI_STREAM_AGENT: Agent = {
  name: 'uiStreamHandler',
  file: 'main.ts',
  folder: STATEFUL,
  args: ['ui-stream'],
};

/** Starts the model and the shop of an agent, which gets its own namespace. All its workers run the same program. */
export async function openSite(sandbox: Sandbox, release: Version, { grpc }: BrokerProcess, agent: Agent) {
  const examples = release.path('examples/support');
  const { file, folder = examples, environment, args = [] } = agent;
  const services = new SupportServices();
  const origin = await sandbox.listen(services.listener);
  // The idempotency keys of replay version 2 include the namespace, and those of version 1 must not.
  const namespace = `shop-${randomUUID().slice(0, 8)}`;
  symlinkSync(CURRENT.path('node_modules'), join(sandbox.dir, 'node_modules'));

  function commandOf(sdk: Version, edit: (source: string) => string): string[] {
    const source = edit(programFor(sdk, readFileSync(join(folder, file), 'utf8')));
    if (environment) {
      writeFileSync(join(sandbox.dir, file), source);
      return [pythonOf(environment), '-m', 'agenthub', 'run', file.replace('.py', ':app')];
    }
    const program = source
      .replaceAll(/(\.\.\/)+src/g, sdk.path('src'))
      .replace(/[\w./]+\/shop\.ts/, join(examples, 'shop.ts'));
    writeFileSync(join(sandbox.dir, 'agent.mts'), program);
    return [process.execPath, join(sandbox.dir, 'agent.mts'), ...args];
  }

  const startWorker = (sdk: Version, edit = (source: string) => source): WorkerProcess =>
    new WorkerProcess(commandOf(sdk, edit), {
      ...NO_TELEMETRY,
      AGENTHUB_BROKER_ADDR: grpc,
      AGENTHUB_CLIENT_NAMESPACE: namespace,
      OPENAI_BASE_URL: `${origin}/v1`,
      OPENAI_API_KEY: 'unused',
      SHOP_URL: origin,
      CHECKPOINTS: join(sandbox.dir, 'checkpoints.sqlite'),
      PYTHONPATH: pythonPath(sdk, sandbox.dir, folder, examples),
      // The two forms of a program may be written within one second.
      PYTHONDONTWRITEBYTECODE: '1',
    });
  const connect = async (sdk: Version) =>
    (await sdk.importSdk()).connect({ address: grpc, namespace, logger: false });
  return { services, namespace, startWorker, connect };
}
