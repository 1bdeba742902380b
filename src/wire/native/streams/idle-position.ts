/** Begins the id of a `HandOver` that records the position of an idle parent. The id of the scope follows. */
export const IDLE_PREFIX = 'idle/';
