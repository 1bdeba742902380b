import { testClusterFaults } from '../chaos/cluster.ts';

testClusterFaults(15);
