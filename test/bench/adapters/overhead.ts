import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { pythonOf } from '../../support/frameworks/environments.ts';
import { mockOpenAi } from '../../support/frameworks/mock-openai.ts';
import { nodePackage, pythonVersions } from '../compare/versions.ts';
import type { Part } from '../part.ts';
import type { Rig } from '../rig.ts';
import { tableOf } from '../rounds.ts';
import { runProgram } from './program.ts';

const TOOL_CALLS = 5;
const WORDS = 100;
const ROUNDS = 5;
/** The name, the environment and the package of each Python framework. */
const FRAMEWORKS = [
  ['Pydantic AI', 'pydantic-ai', 'pydantic-ai-slim'],
  ['OpenAI Agents SDK', 'openai-agents', 'openai-agents'],
  ['LangChain', 'langchain', 'langchain'],
] as const;

/** What a worker's program gets. */
export interface Load {
  readonly port: number;
  readonly url: string;
  readonly rounds: number;
  /** Of each variant in a round. */
  readonly runs: number;
  readonly answer: string;
}

/** The worker's CPU time for a run of each variant, in milliseconds. */
type Round = Readonly<Record<'alone' | 'adapted' | 'large', number>>;

/** Compares the CPU time of an agent's run through each adapter with that of the framework alone. */
export async function overhead(rig: Rig): Promise<Part> {
  const answer = Array.from({ length: WORDS }, () => 'word').join(' ');
  const calls = [{ name: 'search', arguments: { query: 'tea' } }];
  await using model = createServer(
    mockOpenAi(({ tool }) => (tool.length < TOOL_CALLS ? { calls } : { text: answer })),
  );
  await once(model.listen(0, '127.0.0.1'), 'listening');
  const url = `http://127.0.0.1:${(model.address() as AddressInfo).port}/v1`;
  const runs: Record<string, Round[]> = {};
  const versions = nodePackage('.', 'ai');
  await rig.broker({}, async ({ port }) => {
    const load: Load = { port, url, answer, rounds: rig.quick ? 1 : ROUNDS, runs: 3 };
    for (const [name, environment, distribution] of FRAMEWORKS) {
      rig.showProgress(name);
      const program = `python/with_${environment.replace('-', '_')}.py`;
      runs[name] = await runProgram(pythonOf(environment), program, load);
      versions.push(...pythonVersions(pythonOf(environment), [distribution]));
    }
    // V8 needs more runs to compile the code.
    runs['AI SDK'] = await runProgram(process.execPath, 'typescript/main.ts', { ...load, runs: 20 });
  });
  return {
    text: `
**Adapters.** An agent calls a tool ${TOOL_CALLS} times, and then answers with ${WORDS} words. Its framework's client for Chat Completions calls a mock in another
process. _Alone_ is the framework without AgentHub. The other variants are tasks with \`stream="auto"\`, so no request is streamed. They
include the CPU time for requesting the task. The _large deps_ are 50 MB of vectors in one array, and 2,500 texts of 20 KB. The option \`state\` is not set.
The variants alternate in one process, one run at a time, for ${ROUNDS} rounds after a warm-up. Versions: ${[...new Set(versions)].join(', ')}.

**What limits the adapters.** A run has ${2 * TOOL_CALLS + 1} steps, and each waits for its own durable write. In a profile of the Python adapters, gRPC's threads and the
wake-ups of the event loop take a third to a half of the added time. The rest is spread over the framework's hooks, the encoding of results
and the SDK. Large deps add a fixed time, mostly for hashing a bounded sample of them once per run.`,
    tables: [
      tableOf('Worker CPU per run of an agent', runs, {
        'alone, ms': ({ alone }) => alone,
        'with the adapter, ms': ({ adapted }) => adapted,
        ratio: ({ alone, adapted }) => adapted / alone,
        'ratio with large deps': ({ alone, large }) => large / alone,
      }),
    ],
    raw: runs,
  };
}
