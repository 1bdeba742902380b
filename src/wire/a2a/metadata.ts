/** The metadata of a task or an artifact. */
export type Metadata = Record<string, unknown>;

/**
 * Adds members to `target`, and returns it. Copying the target for each chunk would take quadratic time, and
 * `Object.assign` would lose a member named `__proto__`.
 */
export function mergeInto(target: Metadata | undefined, added: Metadata): Metadata {
  return Object.defineProperties(target ?? {}, Object.getOwnPropertyDescriptors(added));
}
