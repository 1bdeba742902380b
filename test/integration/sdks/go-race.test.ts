/** The race detector needs a C compiler. test/e2e/runtimes.test.ts runs all tests with it, on the newest Go. */
import { describeGoTests } from '../../support/clients/go-tests.ts';

/** The tests in which goroutines share the state of a task. */
const CONCURRENT =
  'Step|Wait|Suspen|Replay|Concurrent|Goroutine|Errgroup|Race|Select|Cancelled|Branch|Receive|Tries|Timeout';

await describeGoTests('-race', `-run=${CONCURRENT}`);
