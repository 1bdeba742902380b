import type { UseQueryResult } from '@tanstack/react-query';
import type { ReactNode } from 'react';
import { useLatestError } from '../api/polling.ts';
import { statusOf } from '../api/request.ts';
import { dateTime } from '../format.ts';
import { Notice } from './notice.tsx';
import { visibleText } from './visible-text.ts';

interface LoadedProps<T> {
  readonly query: UseQueryResult<T>;
  readonly children: (data: T) => ReactNode;
}

/** Shows a response, or that it is loading or has failed. After a temporary failure the old response stays, with its time. */
export function Loaded<T>({ query, children }: LoadedProps<T>): ReactNode {
  const { data, dataUpdatedAt } = query;
  const error = useLatestError(query);
  const status = statusOf(error) ?? 0;
  const isRefused = status >= 400 && status < 500 && status !== 429;
  if (error && (data === undefined || isRefused))
    return <Notice tone="danger">Could not load this: {visibleText(error.message)}</Notice>;
  if (data === undefined) return <Loading />;
  return (
    <>
      {/* The banner reports a lost connection. */}
      {error && status !== 0 && (
        <Notice tone="warning">
          This is from {dateTime(dataUpdatedAt)}. The latest update has failed: {visibleText(error.message)}
        </Notice>
      )}
      {children(data)}
    </>
  );
}

/** The placeholder for what is being loaded. */
export function Loading(): ReactNode {
  return (
    <div className="loading" role="status">
      <span className="visually-hidden">Loading…</span>
    </div>
  );
}
