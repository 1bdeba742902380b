import { getRequestListener } from '@hono/node-server';
import { RESPONSE_ALREADY_SENT } from '@hono/node-server/utils/response';
import { OpenAPIHono } from '@hono/zod-openapi';
import type { Api } from '../../api/api.ts';
import type { Clock } from '../../std/clock.ts';
import { HubError, invalid, messageOf } from '../../std/errors.ts';
import type { Logger } from '../../std/logger.ts';
import type { BufferBudget } from '../../transport/http/api/buffer-budget.ts';
import type { ExchangeHandler } from '../../transport/http/api/exchange.ts';
import { sendProblem } from '../../transport/http/api/problem.ts';
import type { App, Bindings } from './context.ts';
import { parameterError } from './parameters.ts';
import { addAdminRoutes } from './routes/admin.ts';
import { addCallerRoutes } from './routes/caller.ts';
import { addCardRoutes } from './routes/cards.ts';
import { addClusterRoutes } from './routes/cluster.ts';
import { addControlRoutes } from './routes/controls.ts';
import { addDeadLetterRoutes } from './routes/dead-letters.ts';
import { addDemandRoute } from './routes/demand.ts';
import { addErasureRoutes } from './routes/erasures.ts';
import { addOpenApiRoute } from './routes/openapi.ts';
import { addOverviewRoutes } from './routes/overview.ts';
import { addPayloadRoutes } from './routes/payloads.ts';
import { addPublishRoute } from './routes/publish.ts';
import { addReplayFromStepRoutes } from './routes/replay-from-step.ts';
import { addRerunRoute } from './routes/rerun.ts';
import { addScheduleRoutes } from './routes/schedules.ts';
import { addCostRoute } from './routes/cost.ts';
import { addSearchRoute } from './routes/search.ts';
import { addStepRoutes } from './routes/steps.ts';
import { addTaskRoutes } from './routes/task.ts';
import { addTokenRoute } from './routes/tokens.ts';
import { addTreeRoute } from './routes/tree.ts';

/** The HTTP API, as the handler for all paths under `/v1/`. */
export function httpApi({ budget, ...services }: HttpApiOptions): ExchangeHandler {
  const { logger } = services;
  const app = createApp(logger);
  return async (exchange) => {
    const { request, response, signal } = exchange;
    checkEncoding(request.url ?? '');
    const bindings = { ...services, ...exchange, buffer: budget.reserve(signal) };
    const listener = getRequestListener((fetchRequest) => app.fetch(fetchRequest, bindings), {
      overrideGlobalObjects: false,
      errorHandler: (error) => sendProblem(response, invalid('url', messageOf(error)), logger),
    });
    await listener(request, response);
  };
}

/** The dependencies and limits of the HTTP API. */
export interface HttpApiOptions {
  readonly api: Api;
  readonly clock: Clock;
  readonly logger: Logger;
  /** The largest request body that is buffered, and the largest one that is streamed into a task. */
  readonly taskBytes: number;
  readonly payloadBytes: number;
  readonly links: Bindings['links'];
  /** The memory for all request bodies and unread responses. */
  readonly budget: BufferBudget;
}

function createApp(logger: Logger): App {
  const app: App = new OpenAPIHono({
    defaultHook: (result) => {
      if (!result.success) throw parameterError(result.error);
    },
  });
  addPublishRoute(app);
  addTaskRoutes(app);
  addStepRoutes(app);
  addPayloadRoutes(app);
  addRerunRoute(app);
  addScheduleRoutes(app);
  addTreeRoute(app);
  addTokenRoute(app);
  addSearchRoute(app);
  addCostRoute(app);
  addCallerRoutes(app);
  addCardRoutes(app);
  addDemandRoute(app);
  addAdminRoutes(app);
  addClusterRoutes(app);
  addOverviewRoutes(app);
  addDeadLetterRoutes(app);
  addReplayFromStepRoutes(app);
  addControlRoutes(app);
  addErasureRoutes(app);
  addOpenApiRoute(app);
  addFallbacks(app);
  app.onError((error, { env }) => {
    sendProblem(env.response, error, logger);
    return RESPONSE_ALREADY_SENT;
  });
  return app;
}

/** Answers other methods on the paths of the routes with 405, and all other paths with 404. */
function addFallbacks(app: App): void {
  for (const [path, routes] of Map.groupBy(app.routes, (route) => route.path)) {
    const methods = new Set(routes.flatMap(({ method }) => (method === 'GET' ? ['GET', 'HEAD'] : [method])));
    const allow = [...methods].join(', ');
    app.all(path, ({ env }) => {
      env.response.setHeader('allow', allow);
      throw new HubError('unimplemented', `use ${allow}`);
    });
  }
  app.notFound(() => {
    throw new HubError(
      'not_found',
      'there is no such resource; see /v1/openapi.json, and write "/" in a name as "%2F"',
    );
  });
}

/** Hono would keep a malformed escape as it is, and so name another mailbox or task than the client meant. */
function checkEncoding(url: string): void {
  try {
    decodeURIComponent(url);
  } catch {
    throw invalid('url', 'is not percent-encoded UTF-8; write "%" as "%25"');
  }
}
