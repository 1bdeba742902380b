import type { ReactNode } from 'react';
import type { Card } from '../../api/types.ts';
import { Badge } from '../../components/badge.tsx';
import { number, plural } from '../../format.ts';
import { UserText } from '../../components/user-text.tsx';

/** The description, the tags and the load of an agent. `children` follow the load. */
export function CardSummary({
  card,
  children,
}: {
  readonly card: Card;
  readonly children?: ReactNode;
}): ReactNode {
  const { description, tags, online, workers, setAsideWorkers, running, queued } = card;
  return (
    <>
      <p className="description" dir="auto">
        {description ? <UserText text={description} /> : <span className="muted">No description</span>}
      </p>
      {tags.length > 0 && (
        <ul className="actions" aria-label="Tags">
          {[...new Set(tags)].map((tag) => (
            <li key={tag} className="tag">
              <UserText text={tag} />
            </li>
          ))}
        </ul>
      )}
      <div className="actions load">
        {setAsideWorkers ? (
          <Badge tone="warning">{plural(setAsideWorkers, 'worker')} set aside</Badge>
        ) : (
          <Badge tone={online ? 'success' : queued > 0 ? 'danger' : 'neutral'}>
            {online ? 'online' : 'offline'}
          </Badge>
        )}
        <small>
          {plural(workers, 'worker')} · {number(running)} running · {number(queued)} waiting
        </small>
        {children}
      </div>
    </>
  );
}
