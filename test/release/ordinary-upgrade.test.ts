import { describe, jest, test } from '@jest/globals';
import { longTest } from '../support/full-form.ts';
import { STATEFUL_AGENTS } from './journals/agent-site.ts';
import { expectOrdinaryUpgrade } from './journals/ordinary-upgrade.ts';
import { TIMEOUT_MS } from './sandbox.ts';
import { LAST_RELEASE } from './versions.ts';

jest.setTimeout(TIMEOUT_MS);

describe(`an upgrade from ${LAST_RELEASE.name}, and a rollback of the workers,`, () => {
  for (const agent of STATEFUL_AGENTS) {
    const define = ['Pydantic AI', 'the AI SDK'].includes(agent.name) ? test : longTest;
    define(`lose no task of ${agent.name}`, () => expectOrdinaryUpgrade(LAST_RELEASE, agent));
  }
});
