import type { Broker } from '../../broker/broker.ts';
import type { FrameSender } from './frame-sender.ts';

/** A session that publishes to more split capabilities gets no suggestions for the further ones. */
const MAX_CAPABILITIES = 100;
/** The most ids that one suggestion is valid for. */
const MAX_IDS = 10_000;

/** What the client was last told about a capability. */
interface Told {
  partitions: readonly number[];
  /** The number of tasks after which the suggestion is renewed. */
  tasksLeft: number;
  /** The size of the latest task. */
  taskBytes: number;
}

/** Tells the client of a session which partitions its generated ids should name. */
export class SessionSuggestions {
  private readonly broker: Pick<Broker, 'advisor' | 'capacity' | 'shardOf'>;
  private readonly sender: Pick<FrameSender, 'send'>;
  /** Created on first use, because most sessions publish to no split capability. */
  private told: Map<string, Told> | undefined;

  constructor(broker: SessionSuggestions['broker'], sender: SessionSuggestions['sender']) {
    this.broker = broker;
    this.sender = sender;
  }

  /** Call for each task for a split capability. Those with a key count too, because their ids use up the suggestion. */
  record(mailbox: string, taskBytes: number): void {
    this.told ??= new Map();
    let told = this.told.get(mailbox);
    if (!told) {
      if (this.told.size === MAX_CAPABILITIES) return;
      this.told.set(mailbox, (told = { partitions: [], tasksLeft: 0, taskBytes }));
    }
    told.tasksLeft--;
    told.taskBytes = taskBytes;
    this.update(mailbox, told);
  }

  /** Call periodically, so that a client that has paused does not continue with an outdated suggestion. */
  refresh(): void {
    for (const [mailbox, told] of this.told ?? []) this.update(mailbox, told);
  }

  /** Call for each new connection, on which the client starts without suggestions. */
  reset(): void {
    this.told = undefined;
  }

  private update(mailbox: string, told: Told): void {
    const { advisor, capacity } = this.broker;
    const partitions = advisor.suggest(mailbox);
    if (
      partitions.length === 0
        ? told.partitions.length === 0
        : partitions === told.partitions && told.tasksLeft > 0
    )
      return;
    // A client generates all ids of a burst before it gets a response, and the burst must not fill a partition.
    const ids = Math.min(MAX_IDS, capacity.backlogTasks(this.broker.shardOf(mailbox), told.taskBytes));
    told.partitions = partitions;
    told.tasksLeft = ids / 2;
    this.sender.send({ suggestions: [{ mailbox, partitions: [...partitions], ids }] });
  }
}
