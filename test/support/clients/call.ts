import { EventEmitter } from 'node:events';
import type {
  GuardedHandler,
  Handler,
  Respond,
  ServerCall,
  Status,
} from '../../../src/transport/grpc/call.ts';

/** A gRPC call for which the test acts as the client. */
export class TestCall extends EventEmitter {
  readonly cancelled = false;
  readonly metadata = { get: (): string[] => [] };
  readonly request: unknown;
  readonly written: { readonly message: unknown; readonly taken: (() => void) | undefined }[] = [];
  status: Status | undefined;
  paused = false;

  constructor(request?: unknown) {
    super();
    this.request = request;
  }

  chargeTo(): void {}

  getPath(): string {
    return '/test';
  }

  getAddress(): string {
    return '127.0.0.1';
  }

  getPeer(): string {
    return '127.0.0.1:1';
  }

  write(message: unknown, taken?: () => void): boolean {
    this.written.push({ message, taken });
    return true;
  }

  end(): void {
    this.fail({ code: 0, details: '' });
  }

  fail(status: Status): void {
    this.status ??= status;
    this.emit('close');
  }

  pause(): void {
    this.paused = true;
  }

  resume(): void {
    this.paused = false;
  }

  /** Sends a request message, unless the call is paused. */
  send(message: unknown): void {
    if (!this.paused) this.emit('data', message);
  }

  /** Passes the call to its handler. */
  to<Request, Response>(
    handler: Handler<Request, Response> | GuardedHandler<Request, Response>,
    respond: Respond<Response> = () => {},
  ): this {
    const call = this as unknown as ServerCall<Request, Response>;
    if (typeof handler === 'function') handler(call, respond);
    else
      handler.authenticate(call, (refusal, handle) => {
        if (refusal) throw refusal;
        handle(call, respond);
      });
    return this;
  }
}
