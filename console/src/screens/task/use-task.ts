import type { UseQueryResult } from '@tanstack/react-query';
import { useEffect, useState } from 'react';
import { refresh, usePolled } from '../../api/polling.ts';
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
  const task = query.data;
  const hasEvents = task !== undefined && !task.erased;
  const losses = useLossCount(hasEvents ? (task.finishedAt ?? '') : undefined);
  const transcript = useTranscript(path, hasEvents, losses);
  // The tree and the results of steps are out of date too.
  useEffect(() => {
    if (losses > 0) refresh();
  }, [losses]);
  const { refetch } = query;
  const { changes } = transcript;
  useEffect(() => {
    if (changes > 0) void refetch();
  }, [changes, refetch]);
  return { query, transcript };
}

/**
 * How often the events that are shown have become invalid, because the task was erased, forgotten, replayed or published
 * anew. `end` is the time of its end, '' before that, and `undefined` if there are no events to read.
 */
function useLossCount(end: string | undefined): number {
  const [seen, setSeen] = useState({ end, count: 0 });
  if (end === seen.end) return seen.count;
  const isLost = seen.end !== undefined && (seen.end !== '' || end === undefined);
  const count = seen.count + (isLost ? 1 : 0);
  setSeen({ end, count });
  return count;
}
