import type * as Sdk from '../../../../src/client/index.ts';
import type { LoadOptions, Message, System } from './system.ts';

const MAILBOX = 'requests';

/** The SDK with its defaults. */
export const agentHub: System = {
  async work(options, answer) {
    const hub = await connect(options);
    await hub.work(MAILBOX, (task) => answer(task.json() as Message), { concurrency: options.inFlight });
  },

  async connect(options) {
    const hub = await connect(options);
    return {
      request: async (payload) => (await hub.request({ to: MAILBOX, payload })).json() as Message,
      close: () => hub.close(),
    };
  },
};

async function connect({ address, sdk = '../../../../src/client/index.ts' }: LoadOptions): Promise<Sdk.Hub> {
  return ((await import(sdk)) as typeof Sdk).connect({ address, env: {} });
}
