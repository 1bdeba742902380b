import type { ChildProcess } from 'node:child_process';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { stringify } from 'yaml';
import { until } from '../inbox.ts';
import { freePort } from '../network/ports.ts';

const BINARY = `${import.meta.dirname}/../../../.tools/bin/prometheus`;

type Labels = Readonly<Record<string, string>>;

/** A time series: its labels, and its values with their Unix times in seconds. */
export interface Series {
  readonly labels: Labels;
  readonly values: readonly (readonly [at: number, value: number])[];
}

/** An entry of `scrape_configs`. */
export interface Job {
  readonly job_name: string;
  readonly static_configs: readonly { readonly targets: readonly string[]; readonly labels?: Labels }[];
  readonly honor_labels?: boolean;
  readonly scheme?: 'https';
  readonly tls_config?: object;
}

/** An alert that is pending or firing. */
export interface ActiveAlert {
  readonly labels: Labels;
  readonly annotations: Labels;
}

/** The configuration of a {@link Prometheus}. */
export interface PrometheusOptions {
  /** Scraped once a second. */
  readonly jobs: readonly Job[];
  /** Rule files, as objects. */
  readonly rules?: readonly object[];
}

/** A real Prometheus on loopback. */
export class Prometheus {
  readonly url: string;
  private readonly dir: string;
  private readonly child: ChildProcess;

  static async start(options: PrometheusOptions): Promise<Prometheus> {
    if (!existsSync(BINARY)) throw new Error('Prometheus not found; build it with: make prometheus');
    const prometheus = new Prometheus(await freePort(), options);
    await until(() => prometheus.ready());
    return prometheus;
  }

  private constructor(port: number, { jobs, rules = [] }: PrometheusOptions) {
    this.url = `http://127.0.0.1:${port}`;
    this.dir = mkdtempSync(join(tmpdir(), 'agenthub-prometheus-'));
    const files = rules.map((document, index) => {
      const file = join(this.dir, `rules-${index}.yaml`);
      writeFileSync(file, stringify(document));
      return file;
    });
    const config = {
      global: { scrape_interval: '1s', scrape_timeout: '1s', evaluation_interval: '1s' },
      rule_files: files,
      scrape_configs: jobs,
    };
    const file = join(this.dir, 'prometheus.yaml');
    writeFileSync(file, stringify(config));
    this.child = spawn(
      BINARY,
      [
        `--config.file=${file}`,
        `--storage.tsdb.path=${this.dir}/data`,
        `--web.listen-address=127.0.0.1:${port}`,
        '--log.level=error',
      ],
      { stdio: 'ignore' },
    );
  }

  /** The values of a query between two Unix times in seconds, one per second. */
  async range(query: string, start: number, end: number): Promise<Series[]> {
    const parameters = { query, start: String(start), end: String(end), step: '1' };
    const { result } = await this.request<{
      result: { metric: Series['labels']; values: [number, string][] }[];
    }>('query_range', parameters);
    return result.map(({ metric, values }) => ({
      labels: metric,
      values: values.map(([at, value]) => [at, Number(value)] as const),
    }));
  }

  /** The current value of an expression; `undefined` if it has none. */
  async value(query: string): Promise<number | undefined> {
    const { result } = await this.request<{ result: { value: [number, string] }[] }>('query', { query });
    return result[0] === undefined ? undefined : Number(result[0].value[1]);
  }

  /** Names of the alerts that fired at any time between these Unix times in seconds. */
  async fired(start: number, end: number): Promise<Set<string>> {
    const series = await this.range('ALERTS{alertstate="firing"}', start, end);
    return new Set(series.map(({ labels }) => labels['alertname']!));
  }

  /** The alerts that are pending or firing now. */
  async alerts(): Promise<ActiveAlert[]> {
    return (await this.request<{ alerts: ActiveAlert[] }>('alerts', {})).alerts;
  }

  async remove(): Promise<void> {
    const ended = once(this.child, 'exit');
    this.child.kill('SIGKILL');
    await ended;
    rmSync(this.dir, { recursive: true, force: true });
  }

  private async request<T>(what: string, parameters: Readonly<Record<string, string>>): Promise<T> {
    const response = await fetch(`${this.url}/api/v1/${what}?${new URLSearchParams(parameters).toString()}`);
    const body = (await response.json()) as { status: string; data: T; error?: string };
    if (body.status !== 'success') throw new Error(`${parameters['query']}: ${body.error}`);
    return body.data;
  }

  private async ready(): Promise<boolean> {
    if (this.child.exitCode !== null) throw new Error('Prometheus exited during startup');
    return fetch(`${this.url}/-/ready`).then(
      ({ ok }) => ok,
      () => false,
    );
  }
}
