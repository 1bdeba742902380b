import { z } from 'zod';
import type { Hub, TaskContext, TypedTask, Worker } from '../../src/client/index.ts';
import type { Parcel } from './carriers.ts';
import { ignoreFailedTask } from './failures.ts';
import type { Order } from './orders.ts';
import { findOrder, orderNumber } from './orders.ts';
import { between, delay } from './simulation.ts';

const TRACKING_TIMEOUT_MS = 30_000;

const input = z.object({
  order: orderNumber,
  trackParcel: z.boolean().default(true).describe('Also ask the carrier where the parcel is'),
});

/** The result of an `order-lookup` task. */
export interface OrderStatus extends Order {
  /** Absent if it was not asked for, or the carrier did not answer. */
  readonly parcel?: Parcel | undefined;
}

/** An agent in the middle of a tree: it gets sub-tasks, and delegates in turn. */
export function startOrderLookup(hub: Hub): Promise<Worker> {
  return hub.work({ capability: 'order-lookup' }, lookUpOrder, {
    description: 'Finds an order in a simulated database, and asks shipping-lookup where its parcel is.',
    tags: ['orders', 'tool'],
    examples: ['{"order": 48213, "trackParcel": true}'],
    input,
    concurrency: 4,
  });
}

async function lookUpOrder(
  { value }: TypedTask<z.output<typeof input>>,
  { request, reportCost, signal }: TaskContext,
): Promise<OrderStatus> {
  await delay(60, 250, signal);
  reportCost(between(40, 70));
  const order = findOrder(value.order);
  if (!value.trackParcel) return order;
  const tracking = await request(
    {
      capability: 'shipping-lookup',
      payload: { trackingNumber: order.trackingNumber, carrier: order.carrier },
      // Enough attempts to outlast an outage.
      maxAttempts: 6,
      backoffMs: 500,
      retain: true,
    },
    { timeoutMs: TRACKING_TIMEOUT_MS },
  ).catch(ignoreFailedTask);
  return { ...order, parcel: tracking?.json<Parcel>() };
}
