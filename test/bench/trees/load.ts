import { setTimeout as sleep } from 'node:timers/promises';
import type { Hub } from '../../../src/client/index.ts';
import { connect } from '../../../src/client/index.ts';
import { serveCalls } from '../child.ts';

/** The workers and their payloads. */
export interface Setup {
  /** The parents' worker connects to the first broker, and the worker that answers them to the last one. */
  readonly ports: readonly number[];
  readonly mailboxes: number;
  readonly requestBytes: number;
  readonly answerBytes: number;
}

/** Parents that run at the same time. Each makes its requests one after the other. */
export interface Batch {
  readonly asSubtasks: boolean;
  readonly parents: number;
  /** The number of the first parent's mailbox. */
  readonly firstMailbox: number;
  readonly requests: number;
  /** The pause before each request, without which the end of one wait and the start of the next would share a write. */
  readonly pauseMs: number;
}

const MAX_PARENTS = 256;

const hubs: Hub[] = [];
let latenciesMs: number[] = [];
let mailboxCount = 0;

async function connectTo(port: number): Promise<Hub> {
  const hub = await connect({ address: `127.0.0.1:${port}`, env: {}, logger: false });
  hubs.push(hub);
  return hub;
}

const calls = {
  async start({ ports, mailboxes, requestBytes, answerBytes }: Setup): Promise<void> {
    mailboxCount = mailboxes;
    const [agents, tools] = [await connectTo(ports[0]!), await connectTo(ports.at(-1)!)];
    const [payload, answer] = [Buffer.alloc(requestBytes, 'q'), Buffer.alloc(answerBytes, 'a')];
    const options = { concurrency: MAX_PARENTS };
    for (let mailbox = 0; mailbox < mailboxes; mailbox++) {
      await tools.work(`type:tool-${mailbox}`, () => answer, options);
      await agents.work(
        `type:agent-${mailbox}`,
        async (task, context) => {
          const { asSubtasks, requests, pauseMs } = task.json() as Batch;
          for (let number = 0; number < requests; number++) {
            await sleep(pauseMs);
            const request = { to: `type:tool-${(mailbox + number) % mailboxes}`, payload };
            const start = performance.now();
            await (asSubtasks ? context.request(request) : agents.request(request));
            latenciesMs.push(performance.now() - start);
          }
        },
        options,
      );
    }
  },

  /** Returns the latency of each request. */
  async run(batch: Batch): Promise<number[]> {
    latenciesMs = [];
    const runParent = (_: unknown, parent: number) =>
      hubs[0]!.request({ to: `type:agent-${(batch.firstMailbox + parent) % mailboxCount}`, payload: batch });
    await Promise.all(Array.from({ length: batch.parents }, runParent));
    return latenciesMs;
  },
};

/** The functions that this process offers. */
export type TreeLoadCalls = typeof calls;

serveCalls(calls, async () => {
  await Promise.all(hubs.map((hub) => hub.close()));
});
