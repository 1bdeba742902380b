import type { ErrorCode } from '../../std/errors.ts';
import type { LogFields } from '../../std/logger.ts';
import type { StoreService } from './service.ts';

/** The name of a call that the worker thread serves. */
export type Method = keyof StoreService;

/** A message to the worker thread. */
export interface ToThread {
  readonly id: number;
  readonly method: Method;
  readonly args: readonly unknown[];
}

/** A message from the worker thread. */
export type FromThread =
  | { readonly kind: 'result'; readonly id: number; readonly value: unknown }
  | { readonly kind: 'error'; readonly id: number; readonly code: ErrorCode; readonly message: string }
  | {
      readonly kind: 'log';
      readonly level: 'warn' | 'error';
      readonly fields: LogFields;
      readonly message: string;
    };
