import type { ReactNode } from 'react';
import { Snippet } from './snippet.tsx';

interface EmptyStateProps {
  readonly title: string;
  /** What to do next. */
  readonly children?: ReactNode;
  readonly snippet?: string;
}

/** Takes the place of an empty list. */
export function EmptyState({ title, children, snippet }: EmptyStateProps): ReactNode {
  return (
    <div className="empty">
      <strong>{title}</strong>
      {children && <p className="muted">{children}</p>}
      {snippet !== undefined && <Snippet text={snippet} />}
    </div>
  );
}
