import { z } from 'zod';
import type { Hub, TaskContext, TypedTask, Worker } from '../../src/client/index.ts';
import { PermanentError } from '../../src/client/index.ts';
import type { Parcel } from './carriers.ts';
import { CARRIERS, fetchParcel } from './carriers.ts';

const input = z.object({
  trackingNumber: z.string().min(1).max(40).describe('Two letters and eight digits, such as PX48201937'),
  carrier: z.enum(CARRIERS).default('Parcelway'),
});

/** The payload of a `shipping-lookup` task. */
export type ShippingQuery = z.output<typeof input>;

/** An agent with an unreliable upstream. It lets errors escape, and the broker retries the task. */
export function startShippingLookup(hub: Hub): Promise<Worker> {
  return hub.work({ capability: 'shipping-lookup' }, lookUpParcel, {
    description: 'Asks a carrier where a parcel is. The simulated carriers sometimes time out or fail.',
    tags: ['shipping', 'tool'],
    examples: ['{"trackingNumber": "PX48201937", "carrier": "Parcelway"}'],
    input,
    concurrency: 4,
  });
}

async function lookUpParcel({ value }: TypedTask<ShippingQuery>, { signal }: TaskContext): Promise<Parcel> {
  const parcel = await fetchParcel(value.carrier, value.trackingNumber, signal);
  // Permanent, because another attempt would send the same number.
  if (parcel === undefined) throw new PermanentError(`unknown tracking number ${value.trackingNumber}`);
  return parcel;
}
