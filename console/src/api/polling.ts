import type { UseQueryResult } from '@tanstack/react-query';
import { QueryCache, QueryClient, useQuery } from '@tanstack/react-query';
import { useEffect, useId, useRef, useState } from 'react';
import { createStore, useStore } from '../store.ts';
import { request, statusOf } from './request.ts';
import type { ParametersOf, ResponseOf, Route } from './types.ts';

const DEFAULT_INTERVAL_MS = 5000;

/** The interval is at least this many times the response time, which limits the load on a slow broker. */
const IDLE_FACTOR = 10;
const MAX_INTERVAL_MS = 30_000;

/** Only this many slow responses in a row prolong the interval. Single ones are usual just when a broker has died. */
const SLOW_RESPONSES = 4;

/** A response is overdue if the next one has not arrived this long after the normal interval. */
const GRACE_MS = 5000;

/** Whether the screens refresh themselves. */
export const isLive = createStore(true);

/** Whether the tab is visible. A hidden one does not poll. */
export const isVisible = createStore(!document.hidden);
document.addEventListener('visibilitychange', () => isVisible.set(!document.hidden));

/** When the responses arrived that are still shown although they are overdue, in Unix milliseconds. */
export const overdue = createStore<ReadonlyMap<string, number>>(new Map());

/** The cache of all responses. */
export const responses: QueryClient = new QueryClient({
  queryCache: new QueryCache({
    onError(error, query) {
      // What the broker no longer has may have been erased, so no copy of it must stay.
      if (statusOf(error) === 404) query.setState({ data: undefined });
      // The token has expired or was revoked, so the sign-in form is due.
      if (statusOf(error) === 401) void responses.invalidateQueries({ queryKey: ['caller'] });
    },
  }),
  defaultOptions: {
    queries: {
      retry: false,
      // A broker on this machine works without a network.
      networkMode: 'always',
      // A screen that is opened again must not start with old data.
      gcTime: 5000,
      // Structural sharing would turn the exact numbers of `parseJson` into plain objects.
      structuralSharing: false,
    },
  },
});

/** How a route is polled. */
export interface Polling<T> {
  readonly enabled?: boolean;
  /** Keeps the latest response. */
  readonly frozen?: boolean;
  readonly intervalMs?: number;
  /** Whether a response is unlikely to change, so that the default interval is sufficient. It may still be erased. */
  readonly isFinal?: (response: T) => boolean;
  /** Shows the response for the previous parameters until the one for the new parameters has arrived. */
  readonly keepPrevious?: boolean;
}

/** Gets a route, and gets it again at an interval while the page is visible. */
export function usePolled<R extends Route<'get'>>(
  route: R,
  parameters: ParametersOf<'get', R>,
  polling?: Polling<ResponseOf<'get', R>>,
): UseQueryResult<ResponseOf<'get', R>> {
  return usePolling(
    [route, parameters],
    (signal) => request('get', route, { ...parameters, signal }),
    polling,
  );
}

/** Like {@link usePolled}, for data that takes several requests. `key` must have all that `load` depends on. */
export function usePolling<T extends object>(
  key: readonly unknown[],
  load: (signal: AbortSignal) => Promise<T>,
  {
    enabled = true,
    frozen = false,
    intervalMs = DEFAULT_INTERVAL_MS,
    keepPrevious = false,
    isFinal,
  }: Polling<T> = {},
): UseQueryResult<T> {
  const polls = useStore(isLive) && !frozen;
  const responseTimes = useRef<readonly number[]>(Array(SLOW_RESPONSES).fill(0));
  const normalInterval = ({ data, error }: { data: T | undefined; error: Error | null }): number | false => {
    // The broker writes each refusal to its audit log.
    if (!polls || [400, 401, 403].includes(statusOf(error) ?? 0)) return false;
    return !error && data !== undefined && isFinal?.(data) ? DEFAULT_INTERVAL_MS : intervalMs;
  };
  const query = useQuery<T>({
    queryKey: key,
    async queryFn({ signal }) {
      const start = performance.now();
      const response = await load(signal);
      responseTimes.current = [...responseTimes.current.slice(1), performance.now() - start];
      return response;
    },
    enabled,
    refetchOnWindowFocus: polls,
    refetchInterval({ state }) {
      const normalMs = normalInterval(state);
      const idleMs = IDLE_FACTOR * Math.min(...responseTimes.current);
      return normalMs && Math.min(MAX_INTERVAL_MS, Math.max(normalMs, idleMs));
    },
    ...(keepPrevious && { placeholderData: (previous) => previous }),
  });
  const isShown = enabled && query.data !== undefined && !query.isPlaceholderData;
  useDeadline(query.dataUpdatedAt, isShown && normalInterval(query));
  return query;
}

/** Lists a response as {@link overdue} unless another one follows in time. `false` means that none is expected. */
function useDeadline(arrivedAt: number, intervalMs: number | false): void {
  const id = useId();
  const visible = useStore(isVisible);
  useEffect(() => {
    if (!visible || intervalMs === false) return undefined;
    const timer = setTimeout(
      () => overdue.set(new Map(overdue.get()).set(id, arrivedAt)),
      intervalMs + GRACE_MS,
    );
    return () => {
      clearTimeout(timer);
      const others = new Map(overdue.get());
      if (others.delete(id)) overdue.set(others);
    };
  }, [id, visible, arrivedAt, intervalMs]);
}

/** The error of the latest finished request. A query without data clears its own error during each new request. */
export function useLatestError({ error, data, errorUpdateCount }: UseQueryResult): Error | null {
  const [latest, setLatest] = useState(error);
  if (error && error !== latest) setLatest(error);
  return error ?? (data === undefined && errorUpdateCount > 0 ? latest : null);
}

/** Gets all that is shown again, after an action has changed something. */
export function refresh(): void {
  void responses.invalidateQueries();
}
