/** The problems of brokers that the overview reports, the most severe first. docs/reference/overview-api.md explains each. */
export const PROBLEM_KINDS = [
  'cutOff',
  'stalled',
  'drained',
  'ownerless',
  'logFull',
  'memoryFull',
  'dataLost',
  'natsDegraded',
  'lost',
] as const;

/** One of {@link PROBLEM_KINDS}. */
export type ProblemKind = (typeof PROBLEM_KINDS)[number];
