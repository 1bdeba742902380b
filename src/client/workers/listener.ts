import type { Clock } from '../../std/clock.ts';
import { TaskReader } from '../../wire/native/tasks/task.ts';
import type { Attachment } from '../connection/attachments.ts';
import type { Delivery, Receiver } from '../connection/delivery.ts';
import { runCatching } from '../async/guarded.ts';
import type { Logger } from '../base/logger.ts';
import { ReceivedTask } from '../tasks/messages.ts';
import type { Session } from '../session/session.ts';
import { StartGate } from './start-gate.ts';

/** Above this backlog, handlers run without pauses. The blocked connection then makes the broker wait. */
const MAX_QUEUED_BYTES = 16 * 1024 * 1024;

/** Receives copies of the tasks of a mailbox, without being responsible for them. */
export class Listener implements Receiver {
  readonly returns = true;
  readonly mailbox: string;
  private readonly session: Session;
  private readonly handler: (task: ReceivedTask) => unknown;
  private readonly logger: Logger;
  private readonly reader = new TaskReader();
  /** Copies whose handlers have not started. A Set removes its first item in constant time; a long array does not. */
  private readonly queue = new Set<Delivery>();
  private queuedBytes = 0;
  private readonly gate: StartGate;
  private attachment: Attachment | undefined;

  constructor(
    session: Session,
    mailbox: string,
    handler: (task: ReceivedTask) => unknown,
    { clock, logger }: { readonly clock: Clock; readonly logger: Logger },
  ) {
    this.session = session;
    this.mailbox = mailbox;
    this.handler = handler;
    this.logger = logger;
    this.gate = new StartGate(session.pacer, clock, () => this.pump());
  }

  /** Subscribes. Rejects with the broker's refusal. */
  async attach(types: readonly string[], agent: string, consume = false): Promise<void> {
    const spec = { mailbox: this.mailbox, window: 0, types, listener: true, consume, agent };
    const { attachment, attached } = this.session.attachments.attach(spec, this);
    this.attachment = attachment;
    await attached;
  }

  /** Stops listening. Copies that have already arrived are still handled. */
  close(): void {
    if (this.attachment !== undefined) this.session.attachments.detach(this.attachment);
  }

  deliver(deliveries: Delivery[]): void {
    for (const delivery of deliveries) {
      this.queue.add(delivery);
      this.queuedBytes += delivery.end - delivery.start;
    }
    this.pump();
  }

  aborted(): void {
    // A listener holds no leases.
  }

  lost(): void {
    // The log and the connection state report it.
  }

  private pump(): void {
    for (const delivery of this.queue) {
      if (!this.gate.admit() && this.queuedBytes <= MAX_QUEUED_BYTES) return;
      this.queue.delete(delivery);
      this.queuedBytes -= delivery.end - delivery.start;
      this.begin(delivery);
    }
  }

  private begin({ frame, start, end, acceptedAtMs }: Delivery): void {
    let task: ReceivedTask | undefined;
    const ends = runCatching(
      () => {
        task = new ReceivedTask(this.reader.read(frame, start, end), acceptedAtMs, this.session.transfers);
        return this.handler(task);
      },
      (error) =>
        this.logger.error({ err: error, task: task?.id }, `the listener to ${this.mailbox} has thrown`),
    );
    void ends?.then(this.gate.suspended());
  }
}
