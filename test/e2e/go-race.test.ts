/** The race detector needs a C compiler. */
import { describeGoTests } from '../support/clients/go-tests.ts';

await describeGoTests('-race');
