/** The tests in packages/python/tests/frameworks, each in the Python environment of its framework. */
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { brokers } from '../../support/brokers/broker.ts';
import { pytestFailures } from '../../support/clients/pytest.ts';
import { NO_TELEMETRY, pythonOf } from '../../support/frameworks/environments.ts';
import { IS_FULL_FORM } from '../../support/full-form.ts';

const { start } = brokers();

// The short form is the file about tools and approvals, which depend most on the replay.
test.each([
  ['pydantic-ai', 'test_tool_calls.py'],
  ['openai-agents', 'test_tools.py'],
  ['langchain', 'test_langchain_agents.py'],
])(
  'the adapter for %s passes its tests',
  async (name, shortForm) => {
    const python = { path: pythonOf(name), env: NO_TELEMETRY };
    const tests = join('frameworks', name.replace('-', '_'), IS_FULL_FORM ? '' : shortForm);
    expect(await pytestFailures(python, await start(), tests)).toBe('');
  },
  600_000,
);
