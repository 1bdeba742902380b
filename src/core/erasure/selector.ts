import { fingerprintOf } from '../../std/hash/fingerprint.ts';
import { idKey } from '../../std/hash/id-hash.ts';
import { CHAT_USER_HEADER, USER_HEADER } from '../chat-turn.ts';
import { bareName } from '../namespace.ts';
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
  /** The digest of its {@link selectorFingerprint}. A stored erasure may lack it. */
  readonly ancestor?: string | undefined;
  /** It names a header in which the turns of chats have their user. */
  readonly selectsChats?: boolean | undefined;
}

/** Replaces the values of a selector with their digest. */
export function hashSelector(selector: Selector, salt: string): HashedSelector {
  const key = idKey(salt);
  return {
    kind: selector.kind,
    salt,
    digest: digestOf(key, ...valuesOf(selector)),
    ancestor: digestOf(key, selectorFingerprint(selector)),
    selectsChats: selector.kind === 'header' && [USER_HEADER, CHAT_USER_HEADER].includes(selector.name),
  };
}

/** Stands for a selector in a lineage. It depends on no cluster and no namespace, so it stays valid after a restore. */
export function selectorFingerprint(selector: Selector): string {
  const bare = selector.kind === 'task' ? { ...selector, mailbox: bareName(selector.mailbox) } : selector;
  return fingerprintOf(selector.kind, ...valuesOf(bare));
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
