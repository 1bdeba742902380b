import { useEffect, useRef, useState } from 'react';
import { followEvents } from '../../api/events.ts';
import { isVisible } from '../../api/polling.ts';
import type { TaskEvent, TaskRef } from '../../api/types.ts';
import { useStore } from '../../store.ts';
import type { Transcript } from './transcript.ts';
import { EMPTY_TRANSCRIPT, withEvents } from './transcript.ts';

/** A transcript, and the state of its stream. */
export interface LiveTranscript extends Transcript {
  readonly isInterrupted?: boolean;
  /** Why the broker does not send the events. */
  readonly refusal?: Error;
}

/**
 * Follows the events of a task. A component must keep its task; use a `key` to show another one. When `version` changes,
 * the events so far are dropped, and all are read again.
 */
export function useTranscript({ mailbox, id }: TaskRef, enabled = true, version = 0): LiveTranscript {
  const [transcript, setTranscript] = useState<LiveTranscript>(EMPTY_TRANSCRIPT);
  const cursor = useRef({ after: 0, version });
  // A browser opens only six HTTP/1.1 connections to a host, so hidden tabs must give theirs up.
  const visible = useStore(isVisible);
  useEffect(() => {
    if (cursor.current.version !== version) {
      cursor.current = { after: 0, version };
      setTranscript(EMPTY_TRANSCRIPT);
    }
    if (!enabled || !visible) return undefined;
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
  }, [mailbox, id, enabled, visible, version]);
  return transcript;
}
