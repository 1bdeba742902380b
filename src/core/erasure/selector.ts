import { idKey } from '../../std/hash/id-hash.ts';
import type { TaskName } from '../task-name.ts';
import { digestOf } from './digest.ts';

/** What an erasure can select tasks by. */
export const SELECTOR_KINDS = ['task', 'conversation', 'header'] as const;

/** One of the {@link SELECTOR_KINDS}. */
export type SelectorKind = (typeof SELECTOR_KINDS)[number];

/** The tasks that an erasure starts from. The mailbox is qualified. */
export type Selector =
  | ({ readonly kind: 'task' } & TaskName)
  | { readonly kind: 'conversation'; readonly contextId: string }
  | { readonly kind: 'header'; readonly name: string; readonly value: string };

/** A {@link Selector} without its values. */
export interface HashedSelector {
  readonly kind: SelectorKind;
  /** The key of all digests of the erasure. Other erasures of its namespace may have the same key. */
  readonly salt: string;
  readonly digest: string;
}

/** Replaces the values of a selector with their digest. */
export function hashSelector(selector: Selector, salt: string): HashedSelector {
  return { kind: selector.kind, salt, digest: digestOf(idKey(salt), ...valuesOf(selector)) };
}

function valuesOf(selector: Selector): readonly string[] {
  switch (selector.kind) {
    case 'task':
      return [selector.mailbox, selector.id];
    case 'conversation':
      return [selector.contextId];
    case 'header':
      return [selector.name, selector.value];
  }
}
