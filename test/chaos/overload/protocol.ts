/** The argument of a process of agents, as JSON. The SDK takes its TLS settings from the environment. */
export interface AgentsOptions {
  /** The entry point of a TypeScript SDK. */
  readonly sdk: string;
  readonly addresses: readonly string[];
  /** The agents of this process. */
  readonly names: readonly string[];
  /** The agents that get their requests. */
  readonly recipients: readonly string[];
}

/** The beginnings of the lines that a process of agents prints. */
export const Line = {
  /** All agents are connected. */
  ready: 'ready\n',
  /** Followed by the name of an agent that has started its long task. */
  started: 'started ',
  /** Followed by an abort, a failed request or a wrong answer. */
  problem: 'problem ',
  /** Each agent has got the answer to a request that it has sent in this round. */
  answered: (round: number): string => `answered ${round}\n`,
  /** All requests have ended, and the long tasks are being completed. */
  finished: 'finished\n',
} as const;

/** The mailbox of an agent's long task. The result of that task is the name of its worker. */
export const longMailbox = (agent: string): string => `long-${agent}`;
