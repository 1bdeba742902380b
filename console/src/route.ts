import { useMemo, useSyncExternalStore } from 'react';
import type { TaskRef } from './api/types.ts';
import type { Query } from './api/url.ts';
import { queryString } from './api/url.ts';

const ENTRY_CHANGE = 'entrychange';
const CHANGES = ['hashchange', 'popstate', ENTRY_CHANGE];

/** A screen with its parameters. Both are in the fragment of the URL, so the broker serves only one page. */
export interface Route {
  readonly screen: string;
  readonly parameters: URLSearchParams;
}

/** The current route. */
export function useRoute(): Route {
  const hash = useSyncExternalStore(subscribe, () => location.hash);
  return useMemo(() => {
    const [, screen = '', query = ''] = /^#?\/?([^?]*)\??(.*)$/s.exec(hash)!;
    return { screen, parameters: new URLSearchParams(query) };
  }, [hash]);
}

/**
 * Like `useState`, but the value belongs to the current entry of the browser's history. So Back and a reload restore it,
 * and a link starts without it.
 */
export function useEntryState<T>(key: string): [T | undefined, (value: T) => void] {
  const json = useSyncExternalStore(subscribe, () => entryState()[key]);
  const set = (value: T): void => {
    history.replaceState({ ...entryState(), [key]: JSON.stringify(value) }, '');
    dispatchEvent(new Event(ENTRY_CHANGE));
  };
  return [json === undefined ? undefined : (JSON.parse(json) as T), set];
}

/** The link to a screen. */
export function href(screen: string, query?: Query): string {
  return `#/${screen}${queryString(query)}`;
}

/** The link to the screen of a task. */
export function taskHref({ mailbox, id }: TaskRef): string {
  return href('task', { mailbox, id });
}

/** Follows a link. */
export function navigate(link: string): void {
  location.hash = link;
}

/** The absolute URL of the console, under which the broker also serves its API. */
export function baseUrl(): string {
  return new URL('.', location.href).href;
}

function entryState(): Readonly<Record<string, string>> {
  return (history.state as Record<string, string> | null) ?? {};
}

function subscribe(listener: () => void): () => void {
  for (const name of CHANGES) addEventListener(name, listener);
  return () => {
    for (const name of CHANGES) removeEventListener(name, listener);
  };
}
