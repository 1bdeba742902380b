import type { MessageInitShape } from '@bufbuild/protobuf';
import { SlotChange } from '../../../src/wire/gen/agenthub/v1/session_pb.ts';
import type { TaskSchema } from '../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { Agent } from './agent.ts';
import type { TestBroker } from '../brokers/broker.ts';

type TaskInit = MessageInitShape<typeof TaskSchema> & { readonly to: string; readonly id: string };

/** A frame-level worker that holds the tasks of a tree in the states that a test needs. Their ids must be unique. */
export class TreeWorker {
  private readonly agent: Agent;
  private readonly attached = new Set<string>();
  private readonly leases = new Map<string, Uint8Array>();
  private readonly mailboxes = new Map<string, string>();

  private constructor(agent: Agent) {
    this.agent = agent;
  }

  static async connect(broker: TestBroker, token?: string): Promise<TreeWorker> {
    return new TreeWorker(await Agent.connect(broker, {}, token));
  }

  /** Publishes tasks, as children of the task with the id `parent` if one is given. */
  async publish(tasks: readonly TaskInit[], parent?: string, detached = false): Promise<void> {
    for (const { id, to } of tasks) this.mailboxes.set(id, to);
    const ref = parent && { mailbox: this.mailboxes.get(parent)!, id: parent, detached };
    // A sub-task that keeps its result is a request.
    const withParent = (task: TaskInit) => ({ ...task, parent: { ...ref, privateId: task.keepResult } });
    const { refused } = await this.agent.publish(ref ? tasks.map(withParent) : tasks);
    if (refused[0]) throw new Error(refused[0].message);
  }

  /** Publishes a task, and holds its lease. */
  async run(task: TaskInit, parent?: string, detached = false): Promise<void> {
    if (!this.attached.has(task.to)) await this.agent.attach(this.attached.add(task.to).size, task.to);
    await this.publish([task], parent, detached);
    const { lease } = await this.agent.deliveries.next((delivery) => delivery.task?.id === task.id);
    this.leases.set(task.id, lease);
  }

  /** Gives up the slot of a running task, as a handler does that waits for sub-tasks. */
  async awaitChildren(id: string): Promise<void> {
    const { refused } = await this.agent.write({
      lease: this.leases.get(id)!,
      number: 1,
      slot: SlotChange.RELEASE,
    });
    if (refused[0]) throw new Error(refused[0].message);
  }

  async complete(id: string, cost?: number): Promise<void> {
    const verdict = { case: 'completed', value: {} } as const;
    const settlement = { lease: this.leases.get(id)!, verdict, ...(cost === undefined ? {} : { cost }) };
    this.agent.send({ settle: [{ batch: 1n, settlements: [settlement] }] });
    await this.agent.settled();
  }

  close(): Promise<void> {
    return this.agent.drop();
  }
}
