import type { ReactNode } from 'react';

interface MeterProps {
  /** From 0 to 1. */
  readonly share: number;
  /** The same value as text, since the bar is hidden from screen readers. */
  readonly children: ReactNode;
}

/** A bar that shows how much of a limit is used. */
export function Meter({ share, children }: MeterProps): ReactNode {
  return (
    <span className="meter" data-tone={share >= 0.9 ? 'warning' : 'info'}>
      <span>{children}</span>
      <span className="track" aria-hidden>
        <span style={{ width: `${Math.min(1, share || 0) * 100}%` }} />
      </span>
    </span>
  );
}
