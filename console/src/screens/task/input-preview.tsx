import type { ReactNode } from 'react';
import { useCallback, useState } from 'react';
import { usePolled } from '../../api/polling.ts';
import { previewOf } from '../../components/content.tsx';
import { UserText } from '../../components/user-text.tsx';
import type { TreeTask } from './tree.ts';

const ID_CHARACTERS = 8;
/** The SDKs derive such an id from the key or the payload of a sub-task. */
const DERIVED_ID = /^[0-9a-f]{32}$/;

/** What tells the sub-tasks of one mailbox apart: the key or else the id, and the beginning of the input if the user may read it. */
export function InputPreview({ task: { mailbox, id, key } }: { readonly task: TreeTask }): ReactNode {
  // A tree has many tasks and an input may be large, so only those that come into view are loaded.
  const [wasSeen, setSeen] = useState(false);
  const observe = useCallback((element: HTMLElement | null) => {
    const observer = new IntersectionObserver((entries) => {
      if (entries.some(({ isIntersecting }) => isIntersecting)) setSeen(true);
    });
    if (element) observer.observe(element);
    return () => observer.disconnect();
  }, []);
  const { data } = usePolled(
    '/v1/mailboxes/{mailbox}/tasks/{id}',
    { path: { mailbox, id }, query: { payload: true, peek: true } },
    { frozen: true, enabled: wasSeen },
  );
  const input = previewOf(data?.payload);
  return (
    <p ref={observe} className="input-preview" data-tone="neutral">
      <code>
        <UserText text={key ?? (DERIVED_ID.test(id) ? id.slice(0, ID_CHARACTERS) : id)} />
      </code>{' '}
      <UserText text={input} />
    </p>
  );
}
