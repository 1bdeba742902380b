import { testStreamFaults } from './streams.ts';

// The short form of test/e2e/stream-faults.test.ts. For a longer run: make chaos DURATION=1h.
testStreamFaults(20, 3);
