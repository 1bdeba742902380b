import type { Caller } from '../../auth/access-control.ts';
import type { Broker } from '../../broker/broker.ts';
import { callAll } from '../../broker/rpc/call-all.ts';
import type { Codec } from '../../broker/rpc/method.ts';
import type { BrokerRpc } from '../../broker/rpc/broker-rpc.ts';
import { whenSettled } from '../../std/done.ts';
import { checkSize } from '../quotas/size.ts';
import { envelope } from './envelope.ts';
import { Multimap } from './multimap.ts';

/** How long a holder on another broker may take to store a report, in milliseconds. */
const TIMEOUT_MS = 10_000;

/** Handles a report. Returns `undefined` if the handler does not hold the task, otherwise a response that is not empty. */
export type ReportHandler = (report: Buffer) => Promise<Buffer> | undefined;

interface Report {
  readonly namespace: string;
  readonly mailbox: string;
  readonly body: Buffer;
}

/** Finds the front end that holds a lease on behalf of an agent, whichever broker the agent's report arrives at. */
export class Holders {
  readonly #handlers = new Multimap<ReportHandler>();
  readonly #rpc: BrokerRpc<Report, Buffer | undefined>;
  readonly #taskBytes: number;

  constructor({
    broker,
    taskBytes,
  }: {
    readonly broker: Pick<Broker, 'router'>;
    readonly taskBytes: number;
  }) {
    this.#taskBytes = taskBytes;
    this.#rpc = broker.router.defineBrokerRpc(
      { name: 'ReportToHolder', request: envelope<Report>(), response: optionalBytes },
      (report, done) => whenSettled(Promise.resolve(this.#handleLocally(report)), done),
    );
  }

  /** See `NoticeClient.hold`. */
  add(mailbox: string, handler: ReportHandler, caller: Caller): () => void {
    requireWork(caller, mailbox, 'agent_id');
    return this.#handlers.add(caller.names.namespace, mailbox, handler);
  }

  /** See `NoticeClient.report`. */
  async report(mailbox: string, body: Buffer, caller: Caller): Promise<Buffer | undefined> {
    requireWork(caller, mailbox, 'routing.from_agent_id');
    checkSize('event', body, this.#taskBytes);
    const report = { namespace: caller.names.namespace, mailbox, body };
    const local = this.#handleLocally(report);
    if (local) return local;
    const responses = await callAll(this.#rpc, report, TIMEOUT_MS);
    const response = responses.find((one) => one.response)?.response;
    // A broker that does not respond loses its leases, so it counts as no holder.
    const refusal = responses.find(({ error }) => error?.code === 'exhausted' || error?.code === 'invalid');
    if (!response && refusal?.error) throw refusal.error;
    return response;
  }

  #handleLocally({ namespace, mailbox, body }: Report): Promise<Buffer> | undefined {
    for (const handler of this.#handlers.get(namespace, mailbox)) {
      const response = handler(body);
      if (response) return response;
    }
    return undefined;
  }
}

function requireWork(caller: Caller, mailbox: string, field: string): void {
  caller.require({ verb: 'work', resource: caller.names.qualify(mailbox, field) }, field);
}

const optionalBytes: Codec<Buffer | undefined> = {
  write: (value) => value ?? Buffer.alloc(0),
  read: (bytes) => (bytes.length > 0 ? bytes : undefined),
};
