import type { MessageInitShape } from '@bufbuild/protobuf';
import type { Clock, Timer } from '../../std/clock.ts';
import type { HubError } from '../../std/errors.ts';
import { encodeFrame } from '../../wire/native/frames/client-frame.ts';
import type { Attached, AttachSchema } from '../../wire/gen/agenthub/v1/session_pb.ts';
import { errorOfRefusal } from '../../wire/native/status.ts';
import type { Receiver } from './delivery.ts';
import { isTemporary } from '../tasks/failures.ts';
import type { Logger } from '../base/logger.ts';
import type { SendBuffer } from './send-buffer.ts';

const RETRY_MS = 1_000;
/** How often to retry an attachment that a policy has denied. */
const DENIED_RETRY_MS = 5_000;

/** The parameters of an attachment. */
export interface AttachmentSpec {
  readonly mailbox: string;
  /** Tasks that may be delivered and unfinished at a time; 0: adaptive. */
  window: number;
  /** Only tasks of these types; empty: all. */
  readonly types: readonly string[];
  /** Receives copies of tasks, and holds no leases. */
  readonly listener: boolean;
  /** For a listener: ends the tasks of a mailbox without workers. */
  readonly consume?: boolean;
  /** The agent named in results; empty: the mailbox. */
  readonly agent: string;
}

/** A subscription of the session to a mailbox. */
export interface Attachment {
  readonly number: number;
  readonly spec: AttachmentSpec;
  readonly receiver: Receiver;
}

interface State extends Attachment {
  /** Whether the attachment was sent on the current connection. */
  isSent: boolean;
  /** See `Attached.unthrottled`. */
  isUnthrottled: boolean;
  retry: Timer | undefined;
  /** Whether a policy change has revoked the permission. */
  isDenied: boolean;
  /** Settles the promise of `attach`; undefined once the broker has responded. */
  pendingAttach: { resolve: () => void; reject: (error: HubError) => void } | undefined;
}

/**
 * The attachments of a session. They outlive its connections, and are recreated if the broker has forgotten the
 * session.
 */
export class Attachments {
  private readonly sendBuffer: SendBuffer;
  private readonly clock: Clock;
  private readonly logger: Logger;
  private readonly states = new Map<number, State>();
  private last = 0;

  constructor(sendBuffer: SendBuffer, clock: Clock, logger: Logger) {
    this.sendBuffer = sendBuffer;
    this.clock = clock;
    this.logger = logger;
  }

  get(number: number): Attachment | undefined {
    return this.states.get(number);
  }

  /** Whether the connected broker says that the mailbox of this attachment has no throttle. */
  isUnthrottled({ number }: Attachment): boolean {
    return this.states.get(number)?.isUnthrottled === true;
  }

  /** Subscribes. `attached` resolves when the broker accepts, and rejects if it refuses. */
  attach(spec: AttachmentSpec, receiver: Receiver): { attachment: Attachment; attached: Promise<void> } {
    const { promise: attached, resolve, reject } = Promise.withResolvers<void>();
    const state: State = {
      number: ++this.last,
      spec,
      receiver,
      isSent: false,
      isUnthrottled: false,
      retry: undefined,
      isDenied: false,
      pendingAttach: { resolve, reject },
    };
    const { ended } = this.sendBuffer;
    if (ended === undefined) {
      this.states.set(state.number, state);
      this.sendAttach(state);
    } else reject(ended);
    return { attachment: state, attached };
  }

  /** Unsubscribes. Leases that are already held stay held. */
  detach({ number }: Attachment): void {
    const state = this.states.get(number);
    if (state === undefined) return;
    this.states.delete(number);
    state.retry?.cancel();
    this.sendDetach(number);
  }

  /** Detaches again, after a delivery for a removed attachment: the broker missed the first detach. */
  sendDetach(number: number): void {
    this.sendBuffer.add(encodeFrame({ detach: [{ attachment: number }] }));
  }

  /** Changes how many tasks may be delivered and unfinished at a time. */
  resize({ number, spec }: Attachment, window: number): void {
    spec.window = window;
    if (this.sendBuffer.connected)
      return this.sendBuffer.add(encodeFrame({ window: [{ attachment: number, window }] }));
    // The hello of a new connection may be in flight with the previous window.
    const state = this.states.get(number);
    if (state !== undefined) state.isSent = false;
  }

  /** Handles the broker's response to `attach`. */
  attached({ attachment, refusal, unthrottled }: Attached): void {
    const state = this.states.get(attachment);
    // It was detached while the first frame of this connection was on its way.
    if (state === undefined && refusal === undefined) return this.sendDetach(attachment);
    if (state === undefined) return;
    state.isUnthrottled = unthrottled;
    if (refusal === undefined) {
      state.pendingAttach?.resolve();
      state.pendingAttach = undefined;
      if (state.isDenied) this.logger.info({ mailbox: state.spec.mailbox }, 'attached again');
      state.isDenied = false;
      return;
    }
    const error = errorOfRefusal(refusal);
    if (state.pendingAttach !== undefined) {
      this.states.delete(attachment);
      state.pendingAttach.reject(error);
    } else if (isTemporary(error)) {
      // The broker accepted the attachment earlier, so the refusal is temporary.
      this.retry(state, error.retryAfterMs ?? RETRY_MS);
    } else if (error.code === 'permission' && state.receiver.returns) {
      if (!state.isDenied)
        this.logger.error(
          { mailbox: state.spec.mailbox, code: error.code },
          `detached until the policy allows it again: ${error.message}`,
        );
      state.isDenied = true;
      this.retry(state, DENIED_RETRY_MS);
    } else {
      this.states.delete(attachment);
      this.logger.error(
        { mailbox: state.spec.mailbox, code: error.code },
        `attachment lost: ${error.message}`,
      );
      state.receiver.lost(error);
    }
  }

  /** All attachments, for the first frame of a new connection. */
  helloPart(): Buffer {
    for (const state of this.states.values()) state.isSent = true;
    return encodeFrame({ attach: [...this.states.values()].map(attachOf) });
  }

  /** Called when the connection is lost. */
  disconnected(): void {
    for (const state of this.states.values()) state.isSent = state.isUnthrottled = false;
  }

  /** Called when a new connection is ready: sends the attachments that were added after its first frame. */
  onConnected(): void {
    for (const state of this.states.values()) if (!state.isSent) this.sendAttach(state);
  }

  /** Called when the session has ended: rejects pending attachments, and notifies all receivers. */
  onSessionEnd(error: HubError): void {
    const states = [...this.states.values()];
    this.states.clear();
    for (const { retry, pendingAttach, receiver } of states) {
      retry?.cancel();
      pendingAttach?.reject(error);
      receiver.lost(error);
    }
  }

  private retry(state: State, afterMs: number): void {
    // After a reconnect, the previous timer may still be running.
    state.retry?.cancel();
    state.retry = this.clock.after(afterMs, () => this.sendAttach(state));
  }

  private sendAttach(state: State): void {
    if (!this.sendBuffer.connected) return;
    state.isSent = true;
    this.sendBuffer.add(encodeFrame({ attach: [attachOf(state)] }));
  }
}

function attachOf({ number, spec }: Attachment): MessageInitShape<typeof AttachSchema> {
  return { ...spec, attachment: number, types: [...spec.types] };
}
