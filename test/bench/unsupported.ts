/** This machine can't run a measurement. The message says what is missing. */
export class UnsupportedError extends Error {}
