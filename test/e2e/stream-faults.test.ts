import { testStreamFaults } from '../chaos/streams.ts';

testStreamFaults(100, 9);
