import { useEffect, useRef, useState, useSyncExternalStore } from 'react';
import { followEvents } from '../../api/events.ts';
import type { TaskEvent, TaskRef } from '../../api/types.ts';
import type { Transcript } from './transcript.ts';
import { EMPTY_TRANSCRIPT, withEvents } from './transcript.ts';

/** A transcript, and the state of its stream. */
export interface LiveTranscript extends Transcript {
  readonly isInterrupted?: boolean;
  /** Why the broker does not send the events. */
  readonly refusal?: Error;
}

/**
 * Follows the events of a task. A component must keep its task; use a `key` to show another one. The events are read
 * again when `replays` changes, because the stream of a dead letter has ended.
 */
export function useTranscript({ mailbox, id }: TaskRef, enabled = true, replays = 0): LiveTranscript {
  const [transcript, setTranscript] = useState<LiveTranscript>(EMPTY_TRANSCRIPT);
  const cursor = useRef({ after: 0, replays });
  // A browser opens only six HTTP/1.1 connections to a host, so hidden tabs must give theirs up.
  const isVisible = useSyncExternalStore(onVisibilityChange, () => !document.hidden);
  useEffect(() => {
    if (!enabled || !isVisible) return undefined;
    if (cursor.current.replays !== replays) {
      cursor.current = { after: 0, replays };
      setTranscript(EMPTY_TRANSCRIPT);
    }
    const abort = new AbortController();
    const follower = {
      cursor: cursor.current,
      signal: abort.signal,
      onEvents: (events: readonly TaskEvent[]) => setTranscript((old) => withEvents(old, events)),
      onInterrupted: () => setTranscript((old) => ({ ...old, isInterrupted: true })),
    };
    followEvents({ mailbox, id }, follower).catch((refusal: Error) =>
      setTranscript((old) => ({ ...old, isInterrupted: false, refusal })),
    );
    return () => abort.abort();
  }, [mailbox, id, enabled, isVisible, replays]);
  return transcript;
}

function onVisibilityChange(listener: () => void): () => void {
  document.addEventListener('visibilitychange', listener);
  return () => document.removeEventListener('visibilitychange', listener);
}
