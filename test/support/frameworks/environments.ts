import { join } from 'node:path';

/** Keeps the frameworks from sending anything, and Python from writing into the checkout. */
export const NO_TELEMETRY = {
  OTEL_SDK_DISABLED: 'true',
  OPENAI_AGENTS_DISABLE_TRACING: '1',
  LANGSMITH_TRACING: 'false',
  PYTHONDONTWRITEBYTECODE: '1',
};

/** The Python of an environment that the Makefile installs. */
export function pythonOf(environment: string): string {
  return join(import.meta.dirname, '../../../.tools', environment, 'bin/python');
}
