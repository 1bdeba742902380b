/** A subscription of a {@link Bus}. */
export interface BusSubscription {
  /** Ends the subscription. */
  stop(): void;
}

/**
 * Publish/subscribe between the brokers of one cluster: core NATS, or the simulation's network. Messages may be lost,
 * but arrive in order and unchanged. Subjects are dot-separated tokens, relative to the cluster's prefix.
 */
export interface Bus {
  /** Whether there is a connection. */
  readonly connected: boolean;
  /** Sends a message to all subscribers. There is no confirmation, and without a connection the message is dropped. */
  publish(subject: string, bytes: Uint8Array): void;
  /** Receives all messages to exactly this subject, including those of this broker. The receiver owns the bytes. */
  subscribe(subject: string, onMessage: (bytes: Buffer) => void): BusSubscription;
  /** Calls the watcher whenever the connection is lost or restored. */
  watch(watcher: (connected: boolean) => void): void;
}
