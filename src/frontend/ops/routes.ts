import type { OpsApi } from '../../api/ops.ts';
import { logLevel } from '../../config/kinds.ts';
import { HubError, toHubError } from '../../std/errors.ts';
import type { LogLevel } from '../../std/logger.ts';
import { LOG_LEVELS } from '../../std/logger.ts';
import { textIn } from '../../std/text.ts';
import type { HttpRequest, Route, Routes } from '../../transport/http/route.ts';
import { json } from '../../transport/http/route.ts';
import { writeCapacity } from '../../wire/documents/capacity.ts';
import { readRequestedRules } from '../../wire/documents/cluster-documents.ts';
import type { HealthCheck } from '../../wire/documents/health.ts';
import { writePlacementDocument } from '../../wire/documents/placement-document.ts';
import { healthDocument } from './health-document.ts';

/** All operational routes: health, metrics, capacity, drain, placement and log level. */
export function opsRoutes(ops: OpsApi): Routes {
  const metrics: Route = {
    GET: async ({ caller }) => {
      const { contentType, text } = await ops.metrics(caller());
      return { status: 200, body: text, headers: { 'content-type': contentType } };
    },
  };
  const capacity: Route = {
    GET: async ({ caller }) => ({ status: 200, body: writeCapacity(await ops.capacity(caller())) }),
  };
  // The body means nothing, but a drain starts or stops only for a complete request.
  const drain: Route = {
    GET: async ({ caller }) => json(200, await ops.drainStatus(caller())),
    POST: async ({ caller, body }) =>
      json(202, await ops.setDraining(caller(), () => body().then(() => true))),
    DELETE: async ({ caller, body }) =>
      json(200, await ops.setDraining(caller(), () => body().then(() => false))),
  };
  const placement: Route = {
    GET: async ({ caller }) => ({ status: 200, body: writePlacementDocument(await ops.placement(caller())) }),
    PUT: async (request) => {
      const changed = await ops.setPlacement(request.caller(), () =>
        readText(request).then(readRequestedRules),
      );
      return { status: 200, body: writePlacementDocument(changed) };
    },
  };
  const level: Route = {
    GET: async ({ caller }) => json(200, { level: await ops.logLevel(caller()) }),
    PUT: async (request) =>
      json(200, {
        level: await ops.setLogLevel(request.caller(), () => readText(request).then(parseLogLevel)),
      }),
  };
  return new Map([
    ...healthRoutes(ops),
    ['/metrics', metrics],
    ['/capacity', capacity],
    ['/drain', drain],
    ['/placement', placement],
    ['/log-level', level],
  ]);
}

/** The liveness and readiness probes, which need no credentials. */
export function healthRoutes(ops: OpsApi): Routes {
  const probe = (kind: HealthCheck['concerns']): Route => ({
    GET: async () => {
      const document = healthDocument(await ops.health(), kind);
      return json(document.status === 'healthy' ? 200 : 503, document);
    },
  });
  return new Map([
    ['/healthz', probe('life')],
    ['/readyz', probe('readiness')],
    ['/health', probe('life')],
    ['/ready', probe('readiness')],
  ]);
}

/** A body is often a file (`curl --data-binary @rules.json`), so it may have a byte order mark. */
async function readText(request: HttpRequest): Promise<string> {
  const body = await request.body();
  try {
    return textIn(body);
  } catch (cause) {
    throw new HubError('invalid', `the body can't be read: ${toHubError(cause).message}`, { cause });
  }
}

/** Parses `{"level":"debug"}`. */
function parseLogLevel(body: string): LogLevel {
  let value: unknown;
  try {
    ({ level: value } = JSON.parse(body) as { readonly level?: unknown });
  } catch {
    // Treated like a body without a level.
  }
  const level = logLevel.parse(value);
  if (level !== undefined) return level;
  const message = `the body must be {"level": "…"}, with one of ${LOG_LEVELS.join(', ')}`;
  throw new HubError('invalid', message, { field: 'level' });
}
