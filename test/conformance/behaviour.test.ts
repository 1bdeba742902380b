/** test/e2e/conformance.test.ts has the same tests for one broker on NATS. */
import { describeBehaviour, SETTINGS } from './behaviour.ts';
import { testLargestSizes } from './behaviour-sizes.ts';
import { oneBroker, threeBrokers } from './deployment.ts';

describeBehaviour('one broker', () => oneBroker(SETTINGS));
describeBehaviour('three brokers', () => threeBrokers(SETTINGS));

testLargestSizes('one broker', () => oneBroker({ data: { log: 'file' } }));
testLargestSizes('three brokers', () => threeBrokers({ shards: 6 }));
