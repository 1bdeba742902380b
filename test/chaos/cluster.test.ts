import { testClusterFaults } from './cluster.ts';

// For a longer run: make chaos CLUSTER_MOMENTS=1000, or DURATION=1h.
testClusterFaults(Number(process.env['CLUSTER_MOMENTS'] ?? 2));
