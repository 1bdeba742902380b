import { describe, test } from '@jest/globals';
import { STATEFUL_AGENTS } from '../release/journals/agent-site.ts';
import { expectOrdinaryUpgrade } from '../release/journals/ordinary-upgrade.ts';
import { RELEASES } from '../release/versions.ts';

describe.each(RELEASES.filter(({ level }) => level >= 5))(
  'an upgrade from $name, and a rollback of the workers,',
  (release) => {
    test.each(STATEFUL_AGENTS)('lose no task of $name', (agent) => expectOrdinaryUpgrade(release, agent));
  },
);
