import { testKills } from './kill.ts';

// For a longer run: make chaos MOMENTS=1000, or DURATION=1h.
testKills(Number(process.env['MOMENTS'] ?? 4));
