/** What the console keeps for an action beyond the life of its form. Nothing of it is written to a storage. */
import { useState } from 'react';
import { createStore } from '../store.ts';
import { watchUser } from './credentials.ts';
import { deletions } from './erasures.ts';
import { ApiError, isOutcomeUnknown } from './request.ts';

const drafts = new Map<string, unknown>();
const unconfirmed = new Map<string, unknown>();

/** Increases when users' text must be dropped: for another user, and after an erasure. */
export const generation = createStore(0);

function dropText(): void {
  drafts.clear();
  generation.set(generation.get() + 1);
}

deletions.subscribe(dropText);
watchUser(() => {
  unconfirmed.clear();
  dropText();
});

/** Like `useState`, but a form with the same name that is shown later starts with the latest value. */
export function useDraft<T>(name: string, initial: T): [T, (value: T) => void] {
  const [value, setValue] = useState(() => (drafts.has(name) ? (drafts.get(name) as T) : initial));
  return [
    value,
    (next) => {
      drafts.set(name, next);
      setValue(next);
    },
  ];
}

/** Drops the value of {@link useDraft}. */
export function dropDraft(name: string): void {
  drafts.delete(name);
}

/**
 * Sends a request with a new key that makes it idempotent. While an earlier call with this name may have had its effect
 * without a response, its key is used instead, also if the user has closed the dialog in between.
 */
export async function withStableKey<Key, T>(
  name: readonly unknown[],
  create: () => Key | Promise<Key>,
  send: (key: Key) => Promise<T>,
): Promise<T> {
  const id = JSON.stringify(name);
  const isFirst = !unconfirmed.has(id);
  if (isFirst) unconfirmed.set(id, await create());
  try {
    const response = await send(unconfirmed.get(id) as Key);
    unconfirmed.delete(id);
    return response;
  } catch (error) {
    if (isFirst && error instanceof ApiError && !isOutcomeUnknown(error)) unconfirmed.delete(id);
    throw error;
  }
}
