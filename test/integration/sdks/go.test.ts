/** Without build flags, so that these tests share compiled packages with the Go programs of other tests. */
import { describeGoTests } from '../../support/clients/go-tests.ts';

await describeGoTests();
