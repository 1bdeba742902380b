import { packageVersion } from '../../../std/files.ts';
import type { App } from '../context.ts';
import { EVENT_SCHEMAS } from '../documents/events.ts';

/** Adds the route that describes the others. Like gRPC reflection, it needs no token. */
export function addOpenApiRoute(app: App): void {
  const registry = app.openAPIRegistry;
  registry.registerComponent('securitySchemes', 'bearer', { type: 'http', scheme: 'bearer' });
  for (const [name, schema] of Object.entries(EVENT_SCHEMAS))
    registry.register(`${name[0]!.toUpperCase()}${name.slice(1)}Event`, schema);
  let document: string | undefined;
  app.get('/v1/openapi.json', (context) => {
    document ??= JSON.stringify(
      app.getOpenAPI31Document({
        openapi: '3.1.0',
        info: {
          title: 'AgentHub',
          version: packageVersion(),
          description: 'Tasks, their events, agent cards, and administration.',
        },
        // A broker may also accept local callers, client certificates, or everybody.
        security: [{ bearer: [] }, {}],
      }),
    );
    return context.body(document, 200, { 'content-type': 'application/json' });
  });
}
