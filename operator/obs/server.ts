import { createServer } from 'node:http';
import type { Server } from 'node:http';
import { HubError } from '../../src/std/errors.ts';

/** What the operator serves over HTTP. */
export interface OperatorEndpoints {
  /** Whether the informer caches have synced. */
  readonly ready: () => boolean;
  readonly metrics: { readonly contentType: string; metrics(): Promise<string> };
}

/**
 * Serves `/healthz`, `/readyz` and `/metrics`. Resolves with the server and its port.
 *
 * @throws HubError `conflict` if it can't listen on the port.
 */
export function serveHttp(
  { ready, metrics }: OperatorEndpoints,
  { host, port }: { readonly host: string; readonly port: number },
): Promise<{ readonly server: Server; readonly port: number }> {
  const server = createServer((request, response) => {
    const respond = (status: number, body: string, type = 'text/plain; charset=utf-8'): void => {
      response.writeHead(status, { 'content-type': type, 'cache-control': 'no-store' });
      response.end(body);
    };
    switch (request.url?.split('?', 1)[0]) {
      case '/healthz':
        return respond(200, 'ok\n');
      case '/readyz':
        return ready() ? respond(200, 'ok\n') : respond(503, 'caches are not synced yet\n');
      case '/metrics':
        metrics.metrics().then(
          (text) => respond(200, text, metrics.contentType),
          () => respond(500, 'failed to collect metrics\n'),
        );
        return;
      default:
        return respond(404, 'not found; use /healthz, /readyz or /metrics\n');
    }
  });
  server.requestTimeout = 10_000;
  return new Promise((resolve, reject) => {
    server.on('error', (cause) => {
      const message = `can't listen on ${host}:${port} (${cause.message}); choose another AGENTHUB_OPERATOR_HTTP_PORT`;
      reject(new HubError('conflict', message, { cause }));
    });
    server.listen(port, host, () => {
      const address = server.address();
      resolve({ server, port: typeof address === 'object' ? (address?.port ?? port) : port });
    });
  });
}
