import { expect, test } from '@jest/globals';
import { brokers } from '../support/brokers/broker.ts';
import { pytestFailures } from '../support/clients/pytest.ts';
import { preparePython } from '../support/clients/python.ts';

const { start } = brokers();

test('an app runs with agenthub run, in development mode, and in FastAPI', async () => {
  expect(await pytestFailures(await preparePython(), await start(), 'commands')).toBe('');
});
