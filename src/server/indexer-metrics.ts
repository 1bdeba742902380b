import { Gauge, Registry } from 'prom-client';
import type { Indexer } from '../history/indexer/indexer.ts';
import { INDEXER_METRICS } from '../obs/definitions/indexer.ts';
import type { MetricSpec } from '../obs/definitions/spec.ts';
import { memoryUsage } from '../obs/memory-usage.ts';
import type { Route } from '../transport/http/route.ts';

/** `/metrics` of the indexer. It needs no token: the indexer knows none, and the values reveal nothing about tasks. */
export function metricsRoute(indexer: Indexer): Route {
  return {
    GET: async () => {
      const registry = new Registry();
      const set = ({ name, help }: MetricSpec, value: number | undefined): void => {
        if (value !== undefined) new Gauge({ name, help, registers: [registry] }).set(value);
      };
      set(INDEXER_METRICS.pending, await indexer.pending().catch(() => undefined));
      set(INDEXER_METRICS.following, indexer.problem === undefined ? 1 : 0);
      set(INDEXER_METRICS.memory, memoryUsage().rss);
      return {
        status: 200,
        body: await registry.metrics(),
        headers: { 'content-type': registry.contentType },
      };
    },
  };
}
