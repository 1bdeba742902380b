import type { Config } from '../config/schema.ts';
import { tracingSettings } from '../obs/otel-environment.ts';
import type { OtlpSpans } from '../obs/otlp.ts';
import type { Logger } from '../std/logger.ts';
import { systemClock as clock, systemRandom as random } from '../std/system.ts';

/** Creates the span exporter if tracing is on; otherwise OpenTelemetry is not loaded. */
export async function openSpans(
  { tracing, service, console: { traceUrl } }: Config,
  id: string,
  version: string,
  logger: Logger,
): Promise<OtlpSpans | undefined> {
  const needsIds = traceUrl !== undefined;
  // The OpenTelemetry library reads the other OTEL_* variables itself.
  const settings = tracingSettings({ ...tracing, needsIds }, process.env, (message) =>
    logger.warn({}, message),
  );
  if (settings === undefined) {
    if (tracing.endpoint !== undefined || needsIds)
      logger.info({}, 'tracing is turned off by OTEL_SDK_DISABLED or OTEL_TRACES_EXPORTER');
    return undefined;
  }
  const { OtlpSpans } = await import('../obs/otlp.ts');
  const resource = {
    'service.name': 'agenthub',
    'service.instance.id': id,
    'service.version': version,
    'deployment.environment.name': service.environment,
  };
  return new OtlpSpans({ ...settings, resource, clock, random, logger });
}
