/** The support agents of a release, whose unfinished tasks pass between the adapters of that release and this checkout. */
import { randomUUID } from 'node:crypto';
import { symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from '@jest/globals';
import { NO_TELEMETRY, pythonOf } from '../../support/frameworks/environments.ts';
import type { Call } from '../../support/frameworks/support-services.ts';
import { SupportServices } from '../../support/frameworks/support-services.ts';
import { poll } from '../polling.ts';
import type { BrokerProcess } from '../sandbox.ts';
import { Sandbox } from '../sandbox.ts';
import { untilState } from '../task-views.ts';
import type { Version } from '../versions.ts';
import { CURRENT } from '../versions.ts';
import { releasedKeys } from './keys.ts';
import { pythonPath, WorkerProcess } from './worker-process.ts';

/** The file of each agent in examples/support, and its Python environment. */
export const AGENTS: readonly Agent[] = [
  { file: 'with_pydantic_ai.py', environment: 'pydantic-ai' },
  { file: 'with_openai_agents.py', environment: 'openai-agents' },
  { file: 'with_langchain.py', environment: 'langchain' },
  { file: 'with_langgraph.py', environment: 'langchain' },
  { file: 'with-ai-sdk.ts' },
];

type Agent = { readonly file: string; readonly environment?: string };

const UNDISTURBED: readonly Call[] = ['plan', 'orders', 'policy', 'decide', 'refunds', 'answer'];
const ANSWER = 'The money is on its way.';

/**
 * Runs one conversation, and kills its worker at each of the `kills`. The first worker has the SDK of the release, and the
 * versions alternate. Checks that only the calls that were cut off are repeated, and that the refund has the release's key.
 */
export async function expectAgentToContinue(
  release: Version,
  { grpc }: BrokerProcess,
  agent: Agent,
  kills: readonly (Call | 'approval')[],
): Promise<void> {
  await using sandbox = new Sandbox();
  const services = new SupportServices();
  const origin = await sandbox.listen(services.listener);
  // The idempotency keys of replay version 2 include the namespace, and those of version 1 must not.
  const namespace = `shop-${randomUUID().slice(0, 8)}`;
  symlinkSync(CURRENT.path('node_modules'), join(sandbox.dir, 'node_modules'));
  const startWorker = (turn: number): WorkerProcess => {
    const sdk = turn % 2 === 0 ? release : CURRENT;
    return new WorkerProcess(commandOf(agent, release, sdk, sandbox.dir), {
      ...NO_TELEMETRY,
      AGENTHUB_BROKER_ADDR: grpc,
      AGENTHUB_CLIENT_NAMESPACE: namespace,
      OPENAI_BASE_URL: `${origin}/v1`,
      OPENAI_API_KEY: 'unused',
      SHOP_URL: origin,
      CHECKPOINTS: join(sandbox.dir, 'checkpoints.sqlite'),
      PYTHONPATH: pythonPath(sdk, release.path('examples/support')),
    });
  };

  await using hub = await (await release.importSdk()).connect({ address: grpc, namespace, logger: false });
  const stream = hub.stream({
    to: 'type:support',
    payload: 'My teapot is broken.',
    serialKey: 'chat',
    backoffMs: 1,
  });
  const approvals: unknown[] = [];
  const converse = async (): Promise<string | undefined> => {
    for await (const event of stream) {
      if (event.kind === 'end') return event.result.error || event.result.text();
      if (event.kind !== 'question') continue;
      if (approvals.push(event.content.json()) > 1 || !kills.includes('approval'))
        await hub.answer(stream, true);
    }
    return undefined;
  };
  const ended = converse();
  for (const [turn, kill] of kills.entries()) {
    await using worker = startWorker(turn);
    const reached = kill === 'approval' ? untilState(hub, stream, 'suspended') : services.hangIn(kill);
    expect(await worker.during(Promise.race([reached.then(() => kill), ended]))).toBe(kill);
    // The other tool runs at the same time.
    if (kill === 'policy')
      await poll(async () =>
        (await hub.steps(stream)).some(({ result }) => result?.text().includes(services.order)),
      );
    await worker.end('SIGKILL');
    if (kill === 'approval') await hub.answer(stream, true);
  }
  await using worker = startWorker(kills.length);
  expect(await worker.during(ended)).toBe(ANSWER);

  expect(stream.text).toBe(`Let me look at your order. I can refund your teapot. ${ANSWER}`);
  expect(services.calls.toSorted()).toEqual(
    [...UNDISTURBED, ...kills.filter((kill) => kill !== 'approval')].sort(),
  );
  const { key, ...refund } = services.refunds[0]!;
  expect(approvals).toMatchObject([{ tool: 'refund', arguments: refund }]);
  expect(services.refunds.at(-1)).toEqual({ key, ...refund });
  // The LangGraph agent appends the id of the tool call.
  expect(await releasedKeys(release, hub, stream)).toContain(key.split(':')[0]);
  expect((await hub.taskTree(stream))!.tasks[0]!.totalCost).toBe(services.tokens);
}

/** Both SDKs run the program of the release. */
function commandOf({ file, environment }: Agent, release: Version, sdk: Version, dir: string): string[] {
  if (environment) return [pythonOf(environment), '-m', 'agenthub', 'run', file.replace('.py', ':app')];
  const program = release
    .read(`examples/support/${file}`)
    .replaceAll('../../src', sdk.path('src'))
    .replace('./shop.ts', release.path('examples/support/shop.ts'));
  writeFileSync(join(dir, 'agent.mts'), program);
  return [process.execPath, join(dir, 'agent.mts')];
}
