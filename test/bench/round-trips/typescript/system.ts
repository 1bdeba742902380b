/** The argument of a load program, in every language. */
export interface LoadOptions {
  readonly role: 'worker' | 'requester';
  readonly system: string;
  /** `host:port` of the server. */
  readonly address: string;
  /** Files with the JSON templates. */
  readonly promptFile: string;
  readonly answerFile: string;
  /** The requests that a requester keeps in flight, or that a worker serves at a time. */
  readonly inFlight: number;
  readonly warmUpSeconds: number;
  readonly seconds: number;
  /** For AgentHub in TypeScript: the entry point of another version's SDK. */
  readonly sdk?: string;
  /** For RabbitMQ. */
  readonly queueType?: 'classic' | 'quorum';
}

/** The last line of a requester. */
export interface LoadResult {
  readonly roundTrips: number;
  readonly seconds: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
}

/** A prompt or an answer. An answer has the `id` of its prompt. */
export interface Message {
  readonly id: number;
}

/** The two roles of a system. Each serializes and parses the messages as JSON. */
export interface System {
  /** Resolves when the worker serves. */
  work(options: LoadOptions, answer: (prompt: Message) => Message): Promise<void>;
  connect(options: LoadOptions): Promise<Requester>;
}

/** The requester's connection to a system. */
export interface Requester {
  request(prompt: Message): Promise<Message>;
  close(): Promise<void>;
}

/** The port of an address on loopback. */
export function portOf(address: string): number {
  return Number(address.split(':')[1]);
}
