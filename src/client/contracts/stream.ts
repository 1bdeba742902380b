import type { EndEvent, StreamEvent } from '../tasks/stream-event.ts';
import { TaskStream } from '../events/task-stream.ts';
import type { Schema } from '../values/schema.ts';
import type { Contract } from './contract.ts';
import type { ContractOutcome } from './results.ts';
import { withValueIfSucceeded } from './results.ts';

/** An event of a {@link ContractStream}. */
export type ContractEvent<Out> =
  | Exclude<StreamEvent, EndEvent>
  | (Omit<EndEvent, 'result'> & { readonly result: ContractOutcome<Out> });

/** The events of a task with a contract. If the result does not match, the loop throws HubError `invalid` instead of the end. */
export class ContractStream<Out extends Schema = Schema> extends TaskStream {
  private readonly contract: Contract;

  constructor(contract: Contract, ...parameters: ConstructorParameters<typeof TaskStream>) {
    super(...parameters);
    this.contract = contract;
  }

  override async *[Symbol.asyncIterator](): AsyncGenerator<ContractEvent<Out>, undefined, undefined> {
    for await (const event of super[Symbol.asyncIterator]()) {
      if (event.kind === 'end') await withValueIfSucceeded(event.result, this.contract);
      yield event;
    }
  }
}
