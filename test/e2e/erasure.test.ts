/** The long form of test/chaos/erasure.test.ts. */
import { test } from '@jest/globals';
import { proveErasure } from '../support/erasure/proof.ts';

test('one broker erases by header, conversation and task, despite kill -9', () =>
  proveErasure({ brokers: 1, selectors: ['header', 'conversation', 'task'] }));

test('three brokers on three NATS servers erase in the same ways, despite kill -9', () =>
  proveErasure({ brokers: 3, selectors: ['header', 'conversation', 'task'] }));
