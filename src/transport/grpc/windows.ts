import type { Http2Server, ServerHttp2Session, Settings } from 'node:http2';
import type { Server } from '@grpc/grpc-js';

/**
 * The HTTP/2 flow-control window: how many unread bytes a client may send. With the protocol's default of 64 KiB, a
 * busy client and a busy broker spend much of their time waiting for each other. Larger windows measured no faster, and
 * every paused stream buffers one window.
 */
export const WINDOW_BYTES = 256 * 1024;

/** The only private fields of grpc-js (1.14) that AgentHub uses. Its option for the window applies to clients only. */
interface PrivateFields {
  readonly commonServerOptions: { settings?: Settings };
  readonly http2Servers: ReadonlyMap<Http2Server, unknown>;
}

/** Sets the window of each stream. Call it before binding the server or creating a connection injector. */
export function widenStreams(server: Server): void {
  const { commonServerOptions: options } = server as unknown as PrivateFields;
  options.settings = { ...options.settings, initialWindowSize: WINDOW_BYTES };
}

/** Sets the window of each future connection. Call it after binding the server or creating a connection injector. */
export function widenConnections(server: Server): void {
  for (const http2Server of (server as unknown as PrivateFields).http2Servers.keys()) {
    http2Server.on('session', (session: ServerHttp2Session) => session.setLocalWindowSize(WINDOW_BYTES));
  }
}
