/** The tests in packages/python/tests/frameworks, each in the Python environment of its framework. */
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { brokers } from '../support/brokers/broker.ts';
import { pytestFailures } from '../support/clients/pytest.ts';
import { NO_TELEMETRY, pythonOf } from '../support/frameworks/environments.ts';

const { start } = brokers();

test.each(['pydantic-ai', 'openai-agents', 'langchain'])(
  'the adapter for %s passes its tests',
  async (name) => {
    const python = { path: pythonOf(name), env: NO_TELEMETRY };
    expect(await pytestFailures(python, await start(), join('frameworks', name.replace('-', '_')))).toBe('');
  },
);
