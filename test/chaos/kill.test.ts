import { testKills } from './kill.ts';

// The short form of test/e2e/kill.test.ts. For a longer run: make chaos MOMENTS=1000, or DURATION=1h.
testKills(Number(process.env['MOMENTS'] ?? 4));
