import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { loadConfig } from '../../../src/config/load.ts';
import { tracingSettings } from '../../../src/obs/otel-environment.ts';
import type { OtlpSpans } from '../../../src/obs/otlp.ts';
import { silent } from '../../../src/std/logger.ts';
import { openSpans } from '../../../src/server/tracing.ts';
import type { TraceContext } from '../../../src/wire/native/tasks/trace-context.ts';
import { OtlpReceiver } from '../../support/obs/otlp.ts';

type Variables = Readonly<Record<string, string>>;

let receiver: OtlpReceiver;
let spans: OtlpSpans | undefined;

beforeEach(async () => {
  receiver = await OtlpReceiver.start();
});

afterEach(async () => {
  await spans?.close();
  spans = undefined;
  await receiver.close();
  jest.restoreAllMocks();
});

/** Opens the spans of a broker that has a collector, and these variables. */
async function open(env: Variables, flags: Variables = {}): Promise<void> {
  jest.replaceProperty(process, 'env', { ...env });
  const { config } = loadConfig({ env, flags: { 'tracing-endpoint': receiver.address, ...flags } });
  spans = await openSpans(config, 'broker-1', '1.2.3', silent);
}

function start(parent?: TraceContext) {
  return spans!.start({ name: 'publish', kind: 'server', parent, startMs: 1, attributes: {} });
}

/** Whether a new trace is kept, one with a sampled parent, and one with a parent that is not sampled. */
function decisions(): readonly boolean[] {
  const parent = { traceId: '4bf92f3577b34da6a3ce929d0e0e4736', spanId: '00f067aa0ba902b7', state: '' };
  const children = [true, false].map((sampled) => start({ ...parent, sampled }).context.sampled);
  return [spans!.sampleRoot() && start().context.sampled, ...children];
}

test.each([{ OTEL_SDK_DISABLED: 'true' }, { OTEL_SDK_DISABLED: 'TRUE\r' }, { OTEL_TRACES_EXPORTER: 'None' }])(
  '%j turns tracing off, although there is an endpoint',
  async (env) => {
    await open(env);
    expect(spans).toBeUndefined();
  },
);

test.each([
  ['', '', [true, true, false]],
  ['always_on', '', [true, true, true]],
  ['ALWAYS_OFF', '', [false, false, false]],
  ['traceidratio', '0', [false, false, false]],
  ['traceidratio', '', [true, true, true]],
  ['parentbased_always_on', '0', [true, true, false]],
  ['parentbased_always_off', '', [false, true, false]],
  ['parentbased_traceidratio', '0', [false, true, false]],
])('the sampler %j with the argument %j decides %j', async (sampler, argument, expected) => {
  await open({ OTEL_TRACES_SAMPLER: sampler, OTEL_TRACES_SAMPLER_ARG: argument });
  expect(decisions()).toEqual(expected);
});

test.each(['traceidratio', 'parentbased_traceidratio'])(
  'the sampler %s keeps its share of new traces, and all spans of a kept trace',
  async (sampler) => {
    await open({ OTEL_TRACES_SAMPLER: sampler, OTEL_TRACES_SAMPLER_ARG: '0.25' });
    const roots = Array.from({ length: 4000 }, () => (spans!.sampleRoot() ? start().context : undefined));
    const kept = roots.filter((root) => root?.sampled);
    // Trace ids are random; the bounds are nine standard deviations away.
    expect(Math.abs(kept.length - 1000)).toBeLessThan(250);
    expect(kept.filter((root) => !start(root).context.sampled)).toEqual([]);
  },
);

test('tracing.ratio wins over OTEL_TRACES_SAMPLER', async () => {
  await open({ OTEL_TRACES_SAMPLER: 'always_off' }, { 'tracing-ratio': '1' });
  expect(decisions()).toEqual([true, true, false]);
});

test.each([
  [{}, { 'service.name': 'agenthub', 'service.version': '1.2.3', 'service.instance.id': 'broker-1' }],
  [
    { OTEL_RESOURCE_ATTRIBUTES: 'service.name=hub,service.version=2,team=a%2Cb' },
    { 'service.name': 'hub', 'service.version': '2', team: 'a,b', 'service.instance.id': 'broker-1' },
  ],
  [{ OTEL_RESOURCE_ATTRIBUTES: 'service.name=hub', OTEL_SERVICE_NAME: 'eu\r' }, { 'service.name': 'eu' }],
])('with %j, the collector gets the resource %j', async (env, resource) => {
  await open(env);
  start().end(2);
  await spans!.close();
  const [sent] = await receiver.whenSent(1);
  expect(sent?.resource).toMatchObject(resource);
});

test('without an endpoint, only OTEL_TRACES_EXPORTER=otlp turns tracing on, to the standard endpoint', () => {
  const warn = jest.fn();
  expect(tracingSettings({}, { OTEL_TRACES_SAMPLER: 'always_on' }, warn)).toBeUndefined();
  expect(tracingSettings({}, { OTEL_TRACES_EXPORTER: 'otlp' }, warn)?.endpoint).toBe('http://localhost:4318');
  expect(warn).not.toHaveBeenCalled();
});

test.each([
  ['OTEL_SDK_DISABLED', '1'],
  ['OTEL_TRACES_EXPORTER', 'otlp, zipkin'],
  ['OTEL_TRACES_SAMPLER', 'jaeger_remote'],
  ['OTEL_TRACES_SAMPLER_ARG', '5'],
  ['OTEL_TRACES_SAMPLER_ARG', 'half'],
])('the unsupported value of %s=%s is reported and ignored', (variable, value) => {
  const warn = jest.fn();
  const env = { OTEL_TRACES_SAMPLER: 'parentbased_traceidratio', [variable]: value };
  expect(tracingSettings({ endpoint: 'a' }, env, warn)).toEqual({
    endpoint: 'a',
    ratio: 1,
    parentBased: true,
  });
  expect(warn.mock.calls).toEqual([[expect.stringMatching(`^${variable}: .* is ignored`)]]);
});
