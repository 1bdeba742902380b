/** Finds the end of a stream that has no finish reason. */
import { GEMINI_PROVIDERS, hasMiddleware, withConfig } from './forced-streams.ts';
import type { ModelCall } from './response.ts';
import { isObject } from './stored-values.ts';

type Model = ModelCall['model'];

const DONE_LINE = /[\r\n]data: ?\[DONE\]/;

/**
 * Only raw chunks show whether the usage marks the end of a stream. They would change the request to the AI Gateway, and a
 * middleware that falls back before the first part would count them as output.
 */
export function mayAddRawChunks(model: Model): boolean {
  return (
    (model.provider.endsWith('.chat') || GEMINI_PROVIDERS.includes(model.provider)) && !hasMiddleware(model)
  );
}

/** Reports the last line of a Chat Completions stream, which the AI SDK drops. */
export function watchingDoneLine(model: Model, onDone: () => void): Model {
  const config: unknown = Reflect.get(model, 'config');
  if (!model.provider.endsWith('.chat') || !isObject(config) || !('fetch' in config)) return model;
  const watched: typeof fetch = async (...request) => {
    const response = await ((config['fetch'] as typeof fetch | undefined) ?? fetch)(...request);
    if (!response.ok || !response.body) return response;
    let recent = '';
    const scanner = new TransformStream<Uint8Array, Uint8Array>({
      transform(bytes, controller) {
        recent = recent.slice(-DONE_LINE.source.length) + Buffer.from(bytes).toString('latin1');
        if (DONE_LINE.test(recent)) onDone();
        controller.enqueue(bytes);
      },
    });
    return new Response(response.body.pipeThrough(scanner), response);
  };
  return withConfig(model, { ...config, fetch: watched });
}
