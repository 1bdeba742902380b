/** The short form of test/e2e/release-ordinary-upgrade.test.ts: one adapter in each language. */
import { describe, jest, test } from '@jest/globals';
import { STATEFUL_AGENTS } from './journals/agent-site.ts';
import { expectOrdinaryUpgrade } from './journals/ordinary-upgrade.ts';
import { TIMEOUT_MS } from './sandbox.ts';
import { RELEASES } from './versions.ts';

jest.setTimeout(TIMEOUT_MS);

describe.each(RELEASES.filter(({ level }) => level >= 5))(
  'an upgrade from $name, and a rollback of the workers,',
  (release) => {
    test.each(STATEFUL_AGENTS.filter(({ name }) => ['Pydantic AI', 'the AI SDK'].includes(name)))(
      'lose no task of $name',
      (agent) => expectOrdinaryUpgrade(release, agent),
    );
  },
);
