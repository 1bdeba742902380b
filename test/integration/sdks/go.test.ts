/** test/e2e/go-race.test.ts runs the same tests with the race detector. */
import { describeGoTests } from '../../support/clients/go-tests.ts';

await describeGoTests();
