import { httpAddress, share } from '../kinds.ts';
import { optional, section } from './builders.ts';

/** The configuration keys `tracing.*`. */
export function tracingSection() {
  return section('Traces of tasks, for OpenTelemetry.', {
    endpoint: optional(
      httpAddress,
      'OTLP collector over HTTP: `host:port` or a URL; the default path is `/v1/traces`. Port 4317, which is for gRPC, is taken as 4318. Without it the broker exports no spans, unless `OTEL_TRACES_EXPORTER` is `otlp`.',
    ),
    ratio: optional(
      share,
      'Sampling ratio for traces that start at this broker. Other traces follow the sampling decision of the client. Default: from `OTEL_TRACES_SAMPLER`, or else 1.',
    ),
  });
}
