import { createHash } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Authority } from '../../support/access/authority.ts';
import { median, short } from '../figures.ts';
import { agents, standardShape } from '../load/shapes.ts';
import type { Access } from '../load/stream.ts';
import type { Report } from '../report.ts';
import { timing } from '../report.ts';
import type { Rig } from '../rig.ts';
import type { Run } from '../run.ts';
import { measured } from '../run.ts';

const TOKEN = 'bench-0123456789abcdef0123456789abcdef';

const POLICY = `
rules:
  - who: ['token:bench']
    be: ['agent-*']
    publish: ['agent-*']
`;

const NAMESPACES = `
namespaces:
  - name: acme
    who: ['token:bench']
    limits: { agents: 1000, sessions: 100, queued: 1000000 }
`;

/** The flags of a broker, and the credentials of its clients. */
interface Contender {
  readonly flags: Readonly<Record<string, string>>;
  readonly access?: Access;
}

const BASELINE = 'baseline';

const TEXT = `
The load of [session throughput](native.md) on the memory log, so that the disk has no influence, followed by one task at a
time, as in [single-task latency](latency.md).

- **Baseline**: no authentication, encryption or tracing. Metrics are always on.
- **Tokens, policy**: both sessions present a token whose hash is in the tokens file, and a policy authorizes them.
- **Namespace**: the principal also has its own namespace, so names are rewritten in both directions.
- **TLS**, **mutual TLS**: OpenSSL's default cipher for this processor (TLS 1.3, AES-GCM), and certificates with EC keys.
- **Tracing**: one task in 100 is traced, and its spans are exported to a closed port.

Ratios are relative to the baseline of the same turn. The cost of metrics is too small to measure that way, so it is the share of
the broker's busy time in V8's profiler, at 5,000 samples per second.
`;

/** Measures the overhead of access control, TLS, tracing and metrics. */
export async function safety(rig: Rig): Promise<Report> {
  const [turns, span] = rig.quick
    ? [1, { warmMs: 500, measureMs: 1000 }]
    : [3, { warmMs: 2000, measureMs: 1500 }];
  const pings = rig.quick ? { warm: 300, count: 300 } : { warm: 1000, count: 1000 };
  const folder = mkdtempSync(join(rig.folder, 'safety-'));
  const authority = new Authority('bench authority');
  const runs = new Map<string, Run[]>();
  const delays = new Map<string, number[]>();
  try {
    const contenders = Object.entries(contendersIn(folder, authority));
    for (let turn = 1; turn <= turns; turn++) {
      // The order alternates, so that a machine that gets slower does not favour the first ones.
      const order = turn % 2 === 1 ? contenders : contenders.toReversed();
      for (const [name, { flags, access }] of order) {
        if (!name.includes(rig.match)) continue;
        rig.showProgress(`turn ${turn} of ${turns}: ${name}`);
        await rig.broker({ 'data-log': 'memory', ...flags }, ({ child, port }) =>
          rig.load(async (load) => {
            const shape = standardShape(agents(16));
            const { run } = await measured(child, () =>
              load.call('nativeLoad', { ...shape, ...span, port, access, outstanding: 128 }),
            );
            const samples = await load.call('pingLoad', {
              ...pings,
              port,
              access,
              mailbox: 'agent-alone',
              taskBytes: 150,
              first: 1e9,
            });
            runs.set(name, [...(runs.get(name) ?? []), run]);
            delays.set(name, [...(delays.get(name) ?? []), median(samples)]);
          }),
        );
      }
    }
  } finally {
    authority.remove();
    rmSync(folder, { recursive: true, force: true });
  }
  const ratios = (name: string, metric: 'perSecond' | 'peerCpuUs'): number =>
    median(
      (runs.get(name) ?? []).map((run, turn) => run[metric] / (runs.get(BASELINE)?.[turn]?.[metric] ?? NaN)),
    );
  const metrics = await metricsCost(rig);
  return {
    text: TEXT + timing(turns, span),
    results: [
      { name: "Share of metrics in the broker's CPU time", value: `${(metrics * 100).toFixed(1)} %` },
    ],
    tables: [
      {
        title: 'Throughput, CPU and latency',
        columns: ['', 'tasks/s', '× baseline', 'broker CPU, µs/task', '× baseline', 'single task, p50 ms'],
        rows: [...runs].map(([name, all]) => [
          name,
          short(median(all.map(({ perSecond }) => perSecond))),
          ratios(name, 'perSecond').toFixed(2),
          short(median(all.map(({ peerCpuUs }) => peerCpuUs))),
          ratios(name, 'peerCpuUs').toFixed(2),
          median(delays.get(name) ?? []).toFixed(3),
        ]),
      },
    ],
    charts: [],
    raw: { runs: Object.fromEntries(runs), delays: Object.fromEntries(delays) },
  };
}

/** The share of a broker's busy time that counters and histograms take. */
function metricsCost(rig: Rig): Promise<number> {
  const [warmMs, measureMs] = rig.quick ? [500, 1000] : [3000, 4000];
  rig.showProgress('metrics');
  return rig.broker({ 'data-log': 'memory' }, ({ child, port }) =>
    rig.load(async (load) => {
      const loaded = load.call('nativeLoad', {
        ...standardShape(agents(16)),
        warmMs,
        measureMs,
        port,
        outstanding: 128,
      });
      await new Promise((resolve) => setTimeout(resolve, warmMs));
      const part = await child.call('partOf', { file: '/obs/instruments.ts', ms: measureMs - 500 });
      await loaded;
      return part;
    }),
  );
}

function contendersIn(folder: string, authority: Authority): Readonly<Record<string, Contender>> {
  const file = (name: string, text: string): string => {
    const path = join(folder, name);
    writeFileSync(path, text, { mode: 0o600 });
    return path;
  };
  const server = authority.issue();
  const client = authority.issue('bench');
  const hash = createHash('sha256').update(TOKEN).digest('hex');
  const tokens = { 'auth-tokens-file': file('tokens', `sha256:${hash} bench\n`) };
  const tls = { 'tls-cert-file': file('cert', server.cert), 'tls-key-file': file('key', server.key) };
  const ca = authority.cert;
  const policy = { ...tokens, 'auth-policy-file': file('policy', POLICY) };
  return {
    [BASELINE]: { flags: {} },
    'tokens, policy': { flags: policy, access: { token: TOKEN } },
    'tokens, policy, namespace': {
      flags: { ...policy, 'auth-namespaces-file': file('namespaces', NAMESPACES) },
      access: { token: TOKEN },
    },
    TLS: { flags: tls, access: { ca } },
    'mutual TLS': {
      flags: { ...tls, 'tls-client-ca-file': file('ca', ca) },
      access: { ca, ...client },
    },
    tracing: { flags: { 'tracing-endpoint': '127.0.0.1:9', 'tracing-ratio': '0.01' } },
  };
}
