import type { ReactNode } from 'react';
import type { Task } from '../api/types.ts';

/** The meaning of a color. */
export type Tone = 'neutral' | 'info' | 'success' | 'warning' | 'danger' | 'question';

/** The color of each state of a task. */
export const STATE_TONES: Readonly<Record<Task['state'], Tone>> = {
  queued: 'neutral',
  delayed: 'neutral',
  running: 'info',
  suspended: 'question',
  succeeded: 'success',
  delivered: 'success',
  failed: 'danger',
  expired: 'warning',
  cancelled: 'neutral',
  finished: 'neutral',
};

/** A short status. */
export function Badge({ tone, children }: { readonly tone: Tone; readonly children: ReactNode }): ReactNode {
  return (
    <span className="badge" data-tone={tone}>
      {children}
    </span>
  );
}

/** The state of a task. */
export function StateBadge({ state }: Pick<Task, 'state'>): ReactNode {
  return <Badge tone={STATE_TONES[state]}>{state}</Badge>;
}
