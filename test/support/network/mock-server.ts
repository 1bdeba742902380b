import type { RequestListener, Server } from 'node:http';
import { createServer } from 'node:http';

/**
 * An HTTP server that never closes an idle connection. After a stall of this process, Node's timeout of 5 s would reset
 * connections whose next request has already been sent, and so add failures that the test has not planned.
 */
export function createMockServer(listener: RequestListener): Server {
  return createServer({ keepAliveTimeout: 0 }, listener);
}
