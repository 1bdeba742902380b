import type { OpenAPIHono } from '@hono/zod-openapi';
import type { Api } from '../../api/api.ts';
import type { Clock } from '../../std/clock.ts';
import type { Account } from '../../transport/http/api/buffer-budget.ts';
import type { Exchange } from '../../transport/http/api/exchange.ts';

/** The application to which routes are added. */
export type App = OpenAPIHono<AppEnv>;

/** The Hono environment of all routes. */
export interface AppEnv {
  Bindings: Bindings;
}

/** What a route gets as `context.env`. */
export interface Bindings extends Exchange {
  readonly api: Api;
  readonly clock: Clock;
  /** The largest request body that is buffered, and the largest one that is streamed into a task. */
  readonly taskBytes: number;
  readonly payloadBytes: number;
  /** The URL templates of the console. */
  readonly links: { readonly traceUrl?: string | undefined; readonly logsUrl?: string | undefined };
  /** The memory of the request's body, and then that of the unread response. */
  readonly buffer: Account;
}
