import type { UseQueryResult } from '@tanstack/react-query';
import { useEffect, useState } from 'react';
import { usePolled } from '../../api/polling.ts';
import type { Task, TaskRef } from '../../api/types.ts';
import type { LiveTranscript } from './use-transcript.ts';
import { useTranscript } from './use-transcript.ts';

/** Polls a task and follows its events. An event that changes the state updates the task at once. */
export function useTask(path: TaskRef): { query: UseQueryResult<Task>; transcript: LiveTranscript } {
  // An ended task changes until the history has its payload, and a dead letter can be replayed.
  const query = usePolled(
    '/v1/mailboxes/{mailbox}/tasks/{id}',
    { path, query: { payload: true, explain: true, actions: true, peek: true } },
    {
      intervalMs: 2000,
      isFinal: ({ finishedAt, payload, deadLetter }) => Boolean(finishedAt && payload && !deadLetter),
    },
  );
  const transcript = useTranscript(path, true, useReplayCount(query.data));
  const { refetch } = query;
  const { changes } = transcript;
  useEffect(() => {
    if (changes > 0) void refetch();
  }, [changes, refetch]);
  return { query, transcript };
}

/** How often the task was replayed as a dead letter while it was shown. It may fail again between two polls. */
function useReplayCount(task: Task | undefined): number {
  const deadAt = task?.deadLetter && task.finishedAt;
  const [seen, setSeen] = useState({ deadAt, count: 0 });
  if (deadAt !== seen.deadAt) setSeen({ deadAt, count: seen.count + (seen.deadAt ? 1 : 0) });
  return seen.count;
}
