import type { ReactNode } from 'react';
import { useId } from 'react';
import { UserText } from './user-text.tsx';
import { visibleText } from './visible-text.ts';

interface HeadedProps {
  readonly title: string;
  readonly description?: ReactNode;
  /** Shown beside the title. */
  readonly actions?: ReactNode;
  readonly children: ReactNode;
}

/** A screen with its heading. It also sets the title of the document. */
export function Page({ title, description, actions, children }: HeadedProps): ReactNode {
  return (
    <div className="page">
      <title>{`${visibleText(title)} · AgentHub`}</title>
      <div className="heading">
        <div>
          <h1>
            <UserText text={title} />
          </h1>
          {description && <p className="muted">{description}</p>}
        </div>
        {actions && <div className="actions">{actions}</div>}
      </div>
      {children}
    </div>
  );
}

/** A titled part of a screen. */
export function Panel({ title, description, actions, children }: HeadedProps): ReactNode {
  const id = useId();
  return (
    <section className="panel" aria-labelledby={id}>
      <div className="heading">
        <div>
          <h2 id={id}>{title}</h2>
          {description && <p className="muted">{description}</p>}
        </div>
        {actions && <div className="actions">{actions}</div>}
      </div>
      {children}
    </section>
  );
}

/** Labelled values. Those that are `undefined` or `false` are left out. */
export function Facts({ facts }: { readonly facts: Readonly<Record<string, ReactNode>> }): ReactNode {
  return (
    <dl className="facts">
      {Object.entries(facts).map(
        ([label, value]) =>
          value !== undefined &&
          value !== false && (
            <div key={label}>
              <dt>
                <UserText text={label} />
              </dt>
              <dd>{typeof value === 'string' ? <UserText text={value} /> : value}</dd>
            </div>
          ),
      )}
    </dl>
  );
}
