/** The deployments for which CI runs only a part of a conformance suite, or none of it. */
import { describe } from '@jest/globals';
import { describeBehaviour, SETTINGS } from '../conformance/behaviour.ts';
import { oneBrokerOnNats } from '../conformance/deployment.ts';
import * as keys from '../conformance/keys/suite.ts';
import * as subtasks from '../conformance/subtasks/suite.ts';

describeBehaviour('one broker on NATS', () => oneBrokerOnNats(SETTINGS));
describe('keys on one broker', () => keys.describeKeys(keys.onOneBroker()));
describe('sub-tasks on one broker', () => subtasks.describeSubtasks(subtasks.onOneBroker()));
