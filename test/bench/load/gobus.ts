import type { BusLoadResult, BusLoad } from './bus.ts';
import { DELIVERED, DIGITS, publishTask, requestTemplate, subscribeToTasks, subscription } from './bus.ts';
import { inGo } from './go.ts';

/** Like {@link busLoad}, from clients in Go. Their calls cost a third of those of grpc-js. */
export function goBusLoad(load: BusLoad): Promise<BusLoadResult> {
  const { template, place } = requestTemplate();
  return inGo('calls', {
    address: `127.0.0.1:${load.port}`,
    connections: load.connections,
    callers: load.concurrency,
    warmMs: load.warmMs,
    measureMs: load.measureMs,
    call: publishTask.path,
    request: template,
    place,
    digits: DIGITS,
    subscribe: subscribeToTasks.path,
    subscription: subscription(),
    delivered: DELIVERED,
  });
}
