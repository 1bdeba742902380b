import { ExternalLink } from 'lucide-react';
import type { ReactNode } from 'react';
import { useCaller } from '../../api/caller.ts';
import type { Task } from '../../api/types.ts';
import { useNow } from '../../components/time.tsx';
import { linkUrl } from './link-url.ts';

/** Links to the task's trace and logs, if the broker has URL templates for them. */
export function TaskLinks({ task }: { readonly task: Task }): ReactNode {
  const { traceUrl, logsUrl, namespace } = useCaller();
  const now = useNow();
  // No handler runs for a schedule itself.
  if (task.schedule) return undefined;
  return Object.entries({ Trace: traceUrl, Logs: logsUrl }).map(([label, template]) => {
    const url = template && linkUrl(template, task, namespace, now);
    return (
      url && (
        <a key={label} className="button" href={url} target="_blank" rel="noreferrer">
          <ExternalLink size={15} /> {label}
        </a>
      )
    );
  });
}
