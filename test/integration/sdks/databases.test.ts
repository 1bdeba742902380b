import { expect, test } from '@jest/globals';
import { brokers } from '../../support/brokers/broker.ts';
import { pytestFailures } from '../../support/clients/pytest.ts';
import { preparePython } from '../../support/clients/python.ts';

const { start } = brokers();

test('the tests of SQLAlchemy and Django on PostgreSQL pass', async () => {
  expect(await pytestFailures(await preparePython(), await start(), 'databases')).toBe('');
}, 600_000);
