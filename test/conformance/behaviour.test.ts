import { describeBehaviour, SETTINGS } from './behaviour.ts';
import { testLargestSizes } from './behaviour-sizes.ts';
import { oneBroker, oneBrokerOnNats, threeBrokers } from './deployment.ts';

describeBehaviour('one broker', () => oneBroker(SETTINGS));
describeBehaviour('one broker on NATS', () => oneBrokerOnNats(SETTINGS));
describeBehaviour('three brokers', () => threeBrokers(SETTINGS));

testLargestSizes('one broker', () => oneBroker({ data: { log: 'file' } }));
testLargestSizes('three brokers', () => threeBrokers({ shards: 6 }));
