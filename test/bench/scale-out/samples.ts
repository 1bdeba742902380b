/** The counters of a run at a moment. */
export interface Sample {
  readonly atMs: number;
  readonly brokersCpuUs: readonly number[];
  readonly natsCpuUs: number;
  readonly clientsCpuUs: number;
  readonly machine: { readonly all: number; readonly idle: number };
}

/** What the users have got in an interval. */
export interface Work {
  /** Requests, or turns. A turn counts with the share of its tokens that has arrived. */
  readonly operations: number;
  /** The duration of a request, or the delay of a token, in milliseconds. */
  readonly p50: number;
  readonly p99: number;
}

/** What was measured under one load. */
export interface Figures extends Omit<Work, 'operations'> {
  /** The concurrent requests or chats. */
  readonly users: number;
  readonly perSecond: number;
  /** The CPU time of each broker, as a share of its limit. */
  readonly busy: readonly number[];
  /** The CPU time per operation of all brokers, all NATS servers and all clients, in microseconds. */
  readonly brokersUs: number;
  readonly natsUs: number;
  readonly clientsUs: number;
  /** The idle share of the machine's cores. */
  readonly idle: number;
  /** The distinct warnings and errors that the brokers have logged. */
  readonly warnings: readonly string[];
}

/** The figures of the interval between two samples. `limit` is the CPU limit of a broker, in cores. */
export function figuresOf(
  [first, last]: readonly [Sample, Sample],
  { operations, p50, p99 }: Work,
  limit: number,
): Omit<Figures, 'users' | 'warnings'> {
  const grown = (counter: (sample: Sample) => number): number => counter(last) - counter(first);
  const ms = grown(({ atMs }) => atMs);
  const cpuUs = last.brokersCpuUs.map((us, index) => us - first.brokersCpuUs[index]!);
  return {
    perSecond: (operations / ms) * 1000,
    p50,
    p99,
    busy: cpuUs.map((us) => us / (ms * 1000 * limit)),
    brokersUs: cpuUs.reduce((sum, us) => sum + us, 0) / operations,
    natsUs: grown(({ natsCpuUs }) => natsCpuUs) / operations,
    clientsUs: grown(({ clientsCpuUs }) => clientsCpuUs) / operations,
    idle: grown(({ machine }) => machine.idle) / grown(({ machine }) => machine.all),
  };
}
