import { z } from 'zod';
import { HubError } from '../../src/std/errors.ts';
import { specSchema } from './spec.ts';
import type { BrokerClusterSpec } from './spec.ts';
import { statusSchema } from './status.ts';
import type { BrokerClusterStatus } from './status.ts';

/** The API group. */
export const GROUP = 'agenthub.io';
/** The only version of the group. */
export const VERSION = 'v1alpha1';
/** The only kind of the group. */
export const KIND = 'BrokerCluster';
/** The name of the kind in URLs. */
export const PLURAL = 'brokerclusters';
/** `apiVersion` of a BrokerCluster. */
export const API_VERSION = `${GROUP}/${VERSION}`;

const metadata = z.looseObject({
  name: z.string(),
  namespace: z.string(),
  uid: z.string(),
  generation: z.int(),
  resourceVersion: z.string().optional(),
  labels: z.record(z.string(), z.string()).default({}),
  annotations: z.record(z.string(), z.string()).default({}),
});

const objectSchema = z.object({
  metadata,
  spec: z.unknown().optional(),
  status: statusSchema.optional().catch(undefined),
});

/** A BrokerCluster from the API server, with all defaults of its spec. */
export interface BrokerCluster {
  readonly metadata: Readonly<z.output<typeof metadata>>;
  readonly spec: BrokerClusterSpec;
  /** Empty if there is no status yet, or it can't be read. */
  readonly status: BrokerClusterStatus;
}

/**
 * Validates a BrokerCluster, and fills in the defaults of its spec. Unknown fields are dropped. An invalid status is
 * ignored, because all of it can be observed again.
 *
 * @throws HubError `invalid`, with the name of the field.
 */
export function readBrokerCluster(object: unknown): BrokerCluster {
  const { metadata, spec, status } = parse(objectSchema, object, '');
  return { metadata, spec: parse(specSchema, spec ?? {}, 'spec'), status: status ?? {} };
}

function parse<T extends z.ZodType>(schema: T, value: unknown, at: string): z.output<T> {
  const result = schema.safeParse(value);
  if (result.success) return result.data;
  const issue = result.error.issues[0];
  const field = [at, ...(issue?.path ?? [])].filter((part) => part !== '').join('.');
  throw new HubError('invalid', `${field}: ${issue?.message ?? 'is not accepted'}`, { field });
}
