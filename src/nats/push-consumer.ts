import type { ConsumerConfig, Msg, NatsConnection } from 'nats';
import { nanos } from 'nats';

/** How often an idle push consumer sends a heartbeat, in milliseconds. */
const HEARTBEAT_MS = 1000;
/** Milliseconds of silence after which a push consumer must be replaced: two and a half heartbeats. */
export const SILENCE_MS = 2500;
/** Milliseconds after which the server removes a consumer without a subscriber. */
const INACTIVE_MS = 30_000;

/**
 * The configuration of a consumer that pushes a stream to an inbox without acknowledgements, optionally `from` a
 * sequence.
 */
export function pushConsumer(inbox: string, from?: number): Partial<ConsumerConfig> {
  return {
    deliver_subject: inbox,
    deliver_policy: (from === undefined ? 'all' : 'by_start_sequence') as ConsumerConfig['deliver_policy'],
    ...(from === undefined ? {} : { opt_start_seq: from }),
    ack_policy: 'none' as ConsumerConfig['ack_policy'],
    replay_policy: 'instant' as ConsumerConfig['replay_policy'],
    max_deliver: 1,
    flow_control: true,
    idle_heartbeat: nanos(HEARTBEAT_MS),
    inactive_threshold: nanos(INACTIVE_MS),
    mem_storage: true,
    num_replicas: 1,
  };
}

/** The metadata of a message from a push consumer. */
export interface PushMetadata {
  readonly sequence: number;
  /** How many messages the consumer has delivered, including this one. */
  readonly delivered: number;
  /** When it was stored, in Unix nanoseconds. */
  readonly storedAt: string;
  /** Whether the stream had no more messages then. */
  readonly isLast: boolean;
}

/** Returns `undefined` for a control message: see {@link handleControl}. */
export function pushMetadataOf({ reply }: Msg): PushMetadata | undefined {
  if (reply === undefined || !reply.startsWith('$JS.ACK.')) return undefined;
  // $JS.ACK.[<domain>.<account>.]<stream>.<consumer>.<deliveries>.<sequence>.<delivered>.<time>.<pending>…
  const tokens = reply.split('.');
  const at = tokens.length === 9 ? 5 : 7;
  return {
    sequence: Number(tokens[at]),
    delivered: Number(tokens[at + 1]),
    storedAt: tokens[at + 2]!,
    isLast: tokens[at + 3] === '0',
  };
}

/**
 * Replies to a flow-control request, so that the server sends more. For an idle heartbeat, returns how many messages
 * the consumer has delivered.
 */
export function handleControl(nats: NatsConnection, { reply, headers }: Msg): number | undefined {
  const replyTo = reply || headers?.get('Nats-Consumer-Stalled');
  if (replyTo) nats.publish(replyTo);
  const delivered = headers?.get('Nats-Last-Consumer');
  return delivered ? Number(delivered) : undefined;
}
