import type { ReactNode } from 'react';
import { clockOffset } from '../api/request.ts';
import { ago, dateTime } from '../format.ts';
import { createStore, useStore } from '../store.ts';

const ticks = createStore(Date.now());
setInterval(() => ticks.set(Date.now()), 1000);

/** The broker's current time in Unix milliseconds. Renders the component again every second. */
export function useNow(): number {
  return useStore(ticks) + useStore(clockOffset);
}

/** How long ago a time was, with the exact time as its tooltip. */
export function Ago({ time }: { readonly time: string | undefined }): ReactNode {
  const now = useNow();
  if (time === undefined) return '–';
  return (
    <time dateTime={time} title={dateTime(time)}>
      {ago(now - Date.parse(time))}
    </time>
  );
}
