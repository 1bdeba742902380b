import { CircleAlert, Info } from 'lucide-react';
import type { ReactNode } from 'react';
import type { Tone } from './badge.tsx';

/** A message inside a screen. Screen readers announce one with the tone `danger`. */
export function Notice({ tone, children }: { readonly tone: Tone; readonly children: ReactNode }): ReactNode {
  const Icon = tone === 'danger' || tone === 'warning' ? CircleAlert : Info;
  return (
    <div className="notice" data-tone={tone} role={tone === 'danger' ? 'alert' : undefined}>
      <Icon size={16} />
      <div>{children}</div>
    </div>
  );
}

/** Says that a list is incomplete, if some pools have no live broker. */
export function MissingPools({ pools }: { readonly pools: readonly string[] }): ReactNode {
  return (
    pools.length > 0 && (
      <Notice tone="warning">
        This is incomplete, because these pools have no live broker: {pools.join(', ')}.
      </Notice>
    )
  );
}
