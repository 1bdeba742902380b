import type { AutoscalingSpec } from '../../api/spec.ts';
import type { ScalingStatus } from '../../api/status.ts';
import { formatTime, parseTime } from '../format.ts';

interface ScalingContext {
  /** Unix ms. */
  readonly now: number;
  readonly spec: AutoscalingSpec;
  readonly current: number;
}

interface BehaviorInput extends ScalingContext {
  readonly history: ScalingStatus | undefined;
}

type Changes = NonNullable<ScalingStatus['changes']>;
type Recommendations = NonNullable<ScalingStatus['recommendations']>;

/** The number of recent changes that the status shows even if no policy needs them. */
const MIN_KEPT_CHANGES = 10;
const MAX_HISTORY_ENTRIES = 100;

/** Removes history entries that a fast clock has dated in the future. They would block scaling until that time. */
export function dropFutureEntries(
  history: ScalingStatus | undefined,
  now: number,
): ScalingStatus | undefined {
  const { recommendations = [], changes = [] } = history ?? {};
  const past = ({ time }: { readonly time: string }): boolean => (parseTime(time) ?? 0) <= now;
  if (history === undefined || [...recommendations, ...changes].every(past)) return history;
  return { ...history, recommendations: recommendations.filter(past), changes: changes.filter(past) };
}

/**
 * Applies the stabilization windows: the result is not below the highest recommendation in the scale-down window, nor
 * above the lowest one in the scale-up window. A recommendation holds until the next one is recorded.
 */
export function applyStabilization(
  recommended: number,
  { now, spec, current, history }: BehaviorInput,
): number {
  let up = recommended;
  let down = recommended;
  const recommendations: Recommendations = history?.recommendations ?? [];
  // Without a history, the current replica count serves as the last recommendation.
  if (recommendations.length === 0 && spec.scaleDown.stabilizationWindowSeconds > 0)
    down = Math.max(down, current);
  recommendations.forEach(({ replicas }, index) => {
    const until = parseTime(recommendations[index + 1]?.time) ?? now;
    if (until > now - spec.scaleUp.stabilizationWindowSeconds * 1000) up = Math.min(up, replicas);
    if (until > now - spec.scaleDown.stabilizationWindowSeconds * 1000) down = Math.max(down, replicas);
  });
  let replicas = current;
  if (replicas < up) replicas = up;
  if (replicas > down) replicas = down;
  return replicas;
}

/** Applies the rate-limiting policies. Returns the allowed replica count and the policy that limited it. */
export function applyPolicies(
  desired: number,
  { now, spec, current, history }: BehaviorInput,
): { readonly replicas: number; readonly policy: string } {
  if (desired === current) return { replicas: desired, policy: '' };
  const up = desired > current;
  const rules = up ? spec.scaleUp : spec.scaleDown;
  if (rules.selectPolicy === 'Disabled') {
    return { replicas: current, policy: `${up ? 'scaleUp' : 'scaleDown'}.selectPolicy Disabled` };
  }
  const changes: Changes = history?.changes ?? [];
  const limits = rules.policies.map(({ type, value, periodSeconds }) => {
    const since = now - periodSeconds * 1000;
    const inPeriod = changes.filter(({ time }) => (parseTime(time) ?? 0) > since);
    const start = current - inPeriod.reduce((sum, { from, to }) => sum + to - from, 0);
    const policy = `${value}${type === 'Percent' ? ' %' : ''} per ${periodSeconds} s`;
    if (up) {
      const limit = type === 'Pods' ? start + value : Math.ceil(start * (1 + value / 100));
      return { limit, policy };
    }
    const limit = type === 'Pods' ? start - value : Math.floor(start * (1 - value / 100));
    return { limit, policy };
  });
  if (limits.length === 0) return { replicas: desired, policy: '' };
  const pickHighest = (rules.selectPolicy === 'Max') === up;
  const chosen = limits.reduce((best, each) =>
    (pickHighest ? each.limit > best.limit : each.limit < best.limit) ? each : best,
  );
  const replicas = up
    ? Math.max(current, Math.min(desired, chosen.limit))
    : Math.min(current, Math.max(desired, chosen.limit));
  return { replicas, policy: chosen.policy };
}

/** The history after a decision. Returns `history` itself if nothing in it changes. */
export function updateHistory(
  history: ScalingStatus | undefined,
  decision: ScalingContext & {
    readonly replicas: number;
    readonly recommended: number;
    readonly reason: string;
    readonly metrics: NonNullable<ScalingStatus['metrics']>;
  },
): ScalingStatus {
  const { now, spec, current, replicas, recommended, reason, metrics } = decision;
  const before: Recommendations = history?.recommendations ?? [];
  const recommendationChanged = before.at(-1)?.replicas !== recommended;
  const isCurrent = history?.reason === reason && figuresOf(history.metrics) === figuresOf(metrics);
  if (isCurrent && !recommendationChanged && replicas === current) return history;
  const time = formatTime(now);
  const changes: Changes = history?.changes ?? [];
  return {
    recommended,
    reason,
    metrics,
    ...(replicas === current
      ? history?.lastScaleTime === undefined
        ? {}
        : { lastScaleTime: history.lastScaleTime }
      : { lastScaleTime: time }),
    recommendations: recommendationChanged
      ? pruneRecommendations(
          [
            ...before,
            ...initialRecommendation(before, current, recommended, time),
            { time, replicas: recommended },
          ],
          now,
          spec,
        )
      : before,
    changes:
      replicas === current
        ? changes
        : [...pruneChanges(changes, now, spec), { time, from: current, to: replicas, reason }],
  };
}

function figuresOf(metrics: ScalingStatus['metrics'] = []): string {
  return JSON.stringify(
    metrics.map(({ name, current, target, replicas }) => [name, current, target, replicas]),
  );
}

/** Starts an empty history with the replica count before the first change. */
function initialRecommendation(
  before: Recommendations,
  current: number,
  recommended: number,
  time: string,
): Recommendations {
  return before.length === 0 && current !== recommended ? [{ time, replicas: current }] : [];
}

function pruneRecommendations(
  recommendations: Recommendations,
  now: number,
  spec: AutoscalingSpec,
): Recommendations {
  const window = Math.max(spec.scaleUp.stabilizationWindowSeconds, spec.scaleDown.stabilizationWindowSeconds);
  const since = now - window * 1000;
  return recommendations
    .filter((_, index) => (parseTime(recommendations[index + 1]?.time) ?? now) >= since)
    .slice(-MAX_HISTORY_ENTRIES);
}

function pruneChanges(changes: Changes, now: number, spec: AutoscalingSpec): Changes {
  const periods = [...spec.scaleUp.policies, ...spec.scaleDown.policies].map(
    ({ periodSeconds }) => periodSeconds,
  );
  const since = now - Math.max(0, ...periods) * 1000;
  return changes
    .filter(
      ({ time }, index) => index >= changes.length - MIN_KEPT_CHANGES + 1 || (parseTime(time) ?? 0) > since,
    )
    .slice(-MAX_HISTORY_ENTRIES);
}
