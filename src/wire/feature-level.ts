/** The highest feature level that this version supports. A cluster runs at the lowest feature level of its brokers. */
export const FEATURE_LEVEL = 3;
