import { testStreamFaults } from './streams.ts';

// For a longer run: make chaos STREAMS=100 CLUSTER_MOMENTS=1000, or DURATION=1h.
testStreamFaults(Number(process.env['STREAMS'] ?? 20), Number(process.env['CLUSTER_MOMENTS'] ?? 3));
