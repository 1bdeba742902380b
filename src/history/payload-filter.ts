import { bareName } from '../core/namespace.ts';
import { withoutPartition } from '../core/placement/rules.ts';
import { Glob } from '../std/glob.ts';

/**
 * Returns whether the payloads of a qualified mailbox may be stored. Like throttles, a pattern of
 * `history.omitPayloads` applies in every namespace, and to all partitions of a capability.
 */
export function payloadFilter(omitted: readonly string[] = []): (mailbox: string) => boolean {
  const globs = omitted.map((pattern) => new Glob(pattern));
  return (mailbox) => {
    if (globs.length === 0) return true;
    const name = withoutPartition(bareName(mailbox));
    return !globs.some((glob) => glob.matches(name));
  };
}
