import type { Config } from '../../config/schema.ts';
import type { DrainStatus } from '../../transport/http/server.ts';
import type { Health } from '../../api/admin/health.ts';
import type { PlacementRules } from '../../core/placement/rules.ts';
import type { ErrorCode } from '../../std/errors.ts';
import { HubError } from '../../std/errors.ts';
import type { LogLevel } from '../../std/logger.ts';
import type { Capacity } from '../../wire/documents/capacity.ts';
import type { PlacementDocument } from '../../wire/documents/placement-document.ts';

/** The answer to each question that a worker can be asked. */
export interface Answers {
  readonly health: Health;
  readonly metrics: string;
  readonly capacity: Capacity;
  readonly drainStatus: DrainStatus;
  readonly drain: DrainStatus;
  readonly undrain: DrainStatus;
  readonly placement: PlacementDocument;
  readonly place: PlacementDocument;
}

/** The name of a question. */
export type Question = keyof Answers;

/** Starts the broker of a worker. */
export interface Start {
  readonly kind: 'start';
  /** Number of the worker, from 1. */
  readonly index: number;
  /** The configuration for all workers together. */
  readonly config: Config;
  readonly level: LogLevel;
}

/** Messages from the primary process to a worker. */
export type ToWorker =
  | Start
  | {
      readonly kind: 'ask';
      readonly id: number;
      readonly question: Question;
      /** Only for `place`. */
      readonly rules?: PlacementRules | undefined;
    }
  | { readonly kind: 'logLevel'; readonly level: LogLevel }
  | { readonly kind: 'stop' };

/** Sent by a worker when it is ready. */
export interface Ready {
  readonly kind: 'ready';
  readonly broker: string;
  readonly grpcPort: number;
  readonly durability: string;
}

/** Messages from a worker to the primary process. */
export type FromWorker =
  | Ready
  /** The worker can't go on, and ends. */
  | { readonly kind: 'failed'; readonly error: Fault }
  /** A client has started or cancelled a drain at this worker; the others must follow. */
  | { readonly kind: 'drains'; readonly draining: boolean }
  | { readonly kind: 'answer'; readonly id: number; readonly value: unknown }
  | { readonly kind: 'refusal'; readonly id: number; readonly error: Fault };

/** A HubError as it is sent between processes. */
export interface Fault {
  readonly code: ErrorCode;
  readonly message: string;
  readonly field?: string | undefined;
  readonly retryAfterMs?: number | undefined;
}

/** Converts an error for another process. */
export function faultOf({ code, message, field, retryAfterMs }: HubError): Fault {
  return { code, message, field, retryAfterMs };
}

/** Converts an error from another process. */
export function errorOf(fault: Fault): HubError {
  return new HubError(fault.code, fault.message, fault);
}
