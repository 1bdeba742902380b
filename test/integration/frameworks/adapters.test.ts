/** The tests in packages/python/tests/frameworks, each in the Python environment of its framework. */
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { brokers } from '../../support/brokers/broker.ts';
import { pytestFailures } from '../../support/clients/pytest.ts';
import { NO_TELEMETRY, pythonOf } from '../../support/frameworks/environments.ts';
import { IS_FULL_FORM } from '../../support/full-form.ts';

const { start } = brokers();

/** `BROKER_FLAGS` of `agenthub.testing`. A broker in this process starts faster than one of pytest. */
const FOR_HARNESS = {
  delivery: { backoffInitialMs: 1, backoffMaxMs: 1 },
  session: { graceMs: 0, heartbeatMs: 60_000, timeoutMs: 3_600_000 },
};

// The short form has the tests with the mark `short`, and the files that depend most on the replay.
test.each([
  ['shared', 'python', 'test_values_and_snapshots.py or test_run_identity.py or test_own_errors.py'],
  ['pydantic_ai', 'pydantic-ai', 'test_tool_calls.py'],
  ['openai_agents', 'openai-agents', 'test_tools.py'],
  ['langchain', 'langchain', 'test_langchain_agents.py'],
])(
  'the tests in frameworks/%s pass',
  async (folder, environment, shortForm) => {
    const env = {
      ...NO_TELEMETRY,
      TEST_HARNESS_BROKER: `127.0.0.1:${(await start(FOR_HARNESS)).embedded.grpcPort}`,
      PYTEST_ADDOPTS: IS_FULL_FORM ? '' : `-k "short or ${shortForm}"`,
    };
    const python = { path: pythonOf(environment), env };
    expect(await pytestFailures(python, await start(), join('frameworks', folder))).toBe('');
  },
  1_800_000,
);
