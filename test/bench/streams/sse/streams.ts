/** The number of streams, and the tokens a second of each. */
export const SSE = { streams: 1000, perSecond: 30 } as const;

/** The names of the streams: task ids, or keys in Redis. */
export const NAMES = Array.from({ length: SSE.streams }, (_, index) => `stream-${index}`);
