/** The prefix of the names that the SDKs generate for programs without one. Such a name differs in each process. */
export const GENERATED_NAME_PREFIX = 'client-';
