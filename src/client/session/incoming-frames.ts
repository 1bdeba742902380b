import type { Abort, PublishAck, ServerFrame, SettleAck } from '../../wire/gen/agenthub/v1/session_pb.ts';
import type { Progress } from '../../wire/gen/agenthub/v1/task_pb.ts';
import type { DeliveryScan, ServerFrameVisitor } from '../../wire/native/frames/server-frame.ts';
import { ServerFrameReader } from '../../wire/native/frames/server-frame.ts';
import type { Attachments } from '../connection/attachments.ts';
import { brokerRefusal } from '../connection/broker-check.ts';
import type { Connector } from '../connection/connector.ts';
import type { Leases, Receiver } from '../connection/delivery.ts';
import { Delivery } from '../connection/delivery.ts';
import type { CancelCalls } from './cancel-calls.ts';
import type { Publisher } from './publisher.ts';
import type { Settler } from './settler.ts';
import type { TaskIds } from './task-ids.ts';
import type { WriteSender } from './write-sender.ts';

/** The components of a session that the broker's frames are for. */
export interface FrameTargets {
  readonly connector: Connector;
  readonly leases: Leases;
  readonly attachments: Attachments;
  readonly publisher: Publisher;
  readonly settler: Settler;
  readonly writes: WriteSender;
  readonly taskIds: TaskIds;
  readonly cancelCalls: CancelCalls;
  readonly onProgress: (progress: Progress) => void;
  /** The broker asks for the list of leases. */
  readonly listInFlight: () => void;
}

/** Passes each part of the broker's frames to the component that it is for. */
export class IncomingFrames implements ServerFrameVisitor {
  private readonly targets: FrameTargets;
  private readonly reader = new ServerFrameReader();
  /** Deliveries of the current frame, for one receiver. */
  private delivered: Delivery[] = [];
  private receiver: Receiver | undefined;
  /**
   * Acks with refusals in the current frame. They are handled last: if the frame also announces a drain, the tasks are
   * published again on the next connection.
   */
  private refusals: PublishAck[] = [];

  constructor(targets: FrameTargets) {
    this.targets = targets;
  }

  /** @throws HubError `invalid` if the frame is malformed. */
  receive(bytes: Buffer): void {
    this.reader.read(bytes, this);
    this.flushDeliveries();
    for (const ack of this.refusals.splice(0)) this.targets.publisher.acknowledged(ack);
  }

  /** Drops what remains from a frame that failed to parse. No receiver has seen those deliveries. */
  disconnected(): void {
    for (const delivery of this.delivered.splice(0)) this.targets.leases.remove(delivery);
    this.refusals = [];
  }

  published(ack: PublishAck): void {
    if (ack.refused.length === 0) this.targets.publisher.acknowledged(ack);
    // Without a link, this frame has already redirected the session to another broker.
    else if (this.targets.connector.link !== undefined) this.refusals.push(ack);
  }

  settled(ack: SettleAck): void {
    this.targets.settler.acknowledged(ack);
  }

  delivery(scan: DeliveryScan): void {
    const { connector, attachments, leases, settler } = this.targets;
    // An earlier part of the frame has ended the session.
    if (connector.state === 'closed') return;
    let receiver = attachments.get(scan.attachment)?.receiver;
    if (receiver !== this.receiver) {
      this.flushDeliveries();
      // A handler may have closed the attachment.
      receiver = attachments.get(scan.attachment)?.receiver;
    }
    const delivery = new Delivery(scan, receiver);
    if (delivery.lease >= 0) leases.add(delivery);
    if (receiver === undefined) {
      // The delivery raced with the detach, or the detach was lost with a connection.
      settler.released(delivery);
      attachments.sendDetach(scan.attachment);
      return;
    }
    this.receiver = receiver;
    this.delivered.push(delivery);
  }

  control(frame: ServerFrame): void {
    const { connector, writes, taskIds, attachments, cancelCalls, onProgress, listInFlight } = this.targets;
    const refusal = brokerRefusal(frame);
    if (refusal !== undefined) return connector.failPermanently(refusal);
    this.flushDeliveries();
    const { welcome, goAway } = frame;
    if (welcome !== undefined) connector.onWelcome(welcome);
    if (frame.clusterLevel > 0) writes.clusterLevel = frame.clusterLevel;
    for (const suggestion of frame.suggestions) taskIds.suggested(suggestion);
    for (const attached of frame.attached) attachments.attached(attached);
    this.abort(frame.abort);
    for (const progress of frame.progress) onProgress(progress);
    for (const response of frame.cancel) cancelCalls.onResponse(response);
    for (const ack of frame.writeAck) writes.acknowledged(ack);
    if (frame.listInFlight) listInFlight();
    if (frame.cutOff) connector.onCutOff();
    if (goAway !== undefined) connector.onGoAway(goAway);
  }

  /** Passes the collected deliveries to their receiver. */
  private flushDeliveries(): void {
    const { delivered, receiver } = this;
    if (delivered.length === 0) return;
    this.delivered = [];
    receiver?.deliver(delivered);
  }

  private abort(aborts: readonly Abort[]): void {
    const byReason = Map.groupBy(aborts, ({ reason }) => reason);
    for (const [reason, group] of byReason) {
      const deliveries = this.targets.leases.take(group.map(({ lease }) => lease));
      for (const delivery of deliveries) delivery.awaitsStop = true;
      for (const delivery of deliveries) delivery.receiver?.aborted(delivery, reason);
    }
  }
}
