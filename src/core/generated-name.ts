/** The prefix of the names that the SDKs generate for programs without one. Such a name differs in each process. */
export const GENERATED_NAME_PREFIX = 'client-';

const GENERATED_NAME = /^client-(?:[\w-]*-)?[\da-f]{16}$/;

/** Whether the name has the form that is reserved for generated ones: the prefix, maybe a host, and 64 random bits. */
export function isGeneratedName(name: string): boolean {
  return GENERATED_NAME.test(name);
}
