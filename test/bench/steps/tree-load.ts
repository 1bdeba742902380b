import type { Hub } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { serveCalls } from '../child.ts';

/** Parents that each make requests at the same time, and wait for their results. */
export interface Trees {
  readonly asSubtasks: boolean;
  readonly count: number;
  readonly inFlight: number;
  readonly children: number;
}

const CAPABILITIES = 4;
const [REQUEST, ANSWER] = [Buffer.alloc(8192, 'q'), Buffer.alloc(2048, 'a')];

const hubs: Hub[] = [];
let current: Trees;
let sent = 0;

async function connectTo(port: number): Promise<Hub> {
  const hub = await connect({ address: `127.0.0.1:${port}`, env: {}, logger: false });
  hubs.push(hub);
  return hub;
}

const calls = {
  /** The parents' worker connects to the first broker, and the worker that answers them to the last one. */
  async start(ports: readonly number[]): Promise<void> {
    const [agents, tools] = [await connectTo(ports[0]!), await connectTo(ports.at(-1)!)];
    const options = { concurrency: 256 };
    for (let number = 0; number < CAPABILITIES; number++) {
      await tools.work(`type:tool-${number}`, () => ANSWER, options);
      await agents.work(
        `type:agent-${number}`,
        async (_task, context) => {
          const ask = (_: unknown, child: number): Promise<unknown> => {
            const request = { to: `type:tool-${(number + child) % CAPABILITIES}`, payload: REQUEST };
            return current.asSubtasks
              ? context.request(request, { key: `${child}` })
              : agents.request(request);
          };
          await Promise.all(Array.from({ length: current.children }, ask));
          return ANSWER;
        },
        options,
      );
    }
  },

  /** Resolves when all parents have their result. */
  async run(trees: Trees): Promise<void> {
    current = trees;
    const last = sent + trees.count;
    const repeat = async (): Promise<void> => {
      while (sent < last)
        await hubs[0]!.request({ to: `type:agent-${sent++ % CAPABILITIES}`, payload: REQUEST });
    };
    await Promise.all(Array.from({ length: trees.inFlight }, repeat));
  },
};

/** The functions that this process offers. */
export type TreeLoadCalls = typeof calls;

serveCalls(calls, async () => {
  await Promise.all(hubs.map((hub) => hub.close()));
});
