import { testKills } from '../chaos/kill.ts';

testKills(100);
