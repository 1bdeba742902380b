import type { Health, HealthCheck } from '../../wire/documents/health.ts';

/** The response of `/health` and `/ready`. Probes written for the Go AgentHub read this format. */
export interface HealthDocument {
  readonly status: 'healthy' | 'unhealthy';
  readonly checks: readonly {
    readonly name: string;
    readonly status: 'healthy' | 'unhealthy';
    readonly message?: string;
    /** RFC 3339. */
    readonly last_checked: string;
    /** In Go's format for durations: `1.5ms`. */
    readonly duration: string;
  }[];
  readonly version: string;
  /** In Go's format for durations: `1h2m3s`. */
  readonly uptime: string;
}

/** Lists all checks. The overall status depends on the `life` checks and, for `readiness`, on the others as well. */
export function healthDocument(health: Health, probe: HealthCheck['concerns']): HealthDocument {
  const relevant = health.checks.filter(({ concerns }) => probe === 'readiness' || concerns === 'life');
  return {
    status: statusText(relevant.every(({ healthy }) => healthy)),
    checks: health.checks.map(({ name, healthy, message, checkedAt, durationMs }) => ({
      name,
      status: statusText(healthy),
      ...(message === undefined ? {} : { message }),
      last_checked: new Date(checkedAt).toISOString(),
      duration: goDuration(durationMs),
    })),
    version: health.version,
    uptime: goDuration(health.uptimeMs),
  };
}

/** Formats a duration like https://pkg.go.dev/time#Duration.String, but rounded down to microseconds. */
export function goDuration(ms: number): string {
  const micros = Math.max(0, Math.floor(ms * 1000));
  if (micros === 0) return '0s';
  if (micros < 1000) return `${micros}µs`;
  if (micros < 1_000_000) return `${micros / 1000}ms`;
  const seconds = `${(micros % 60_000_000) / 1_000_000}s`;
  const minutes = Math.floor(micros / 60_000_000);
  if (minutes === 0) return seconds;
  return minutes < 60 ? `${minutes}m${seconds}` : `${Math.floor(minutes / 60)}h${minutes % 60}m${seconds}`;
}

function statusText(healthy: boolean): 'healthy' | 'unhealthy' {
  return healthy ? 'healthy' : 'unhealthy';
}
