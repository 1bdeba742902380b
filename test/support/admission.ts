import type { Broker } from '../../src/broker/broker.ts';
import type { Caller } from '../../src/auth/access-control.ts';
import type { TaskLookup } from '../../src/api/tasks/lookup.ts';
import { ANONYMOUS } from '../../src/auth/policy/principal.ts';
import { NamespaceMapper } from '../../src/wire/native/namespace-mapper.ts';
import { Permissions } from '../../src/auth/policy/permissions.ts';

const rights = Permissions.of(ANONYMOUS, undefined);

/** Admits a caller to everything that agents may do, for tests that are not about access. */
export const ANYBODY: Caller = {
  names: NamespaceMapper.of(''),
  isolated: false,
  principal: ANONYMOUS,
  peer: 'test',
  actor: { who: 'anonymous', peer: 'test' },
  permissions: rights,
  currentPermissions: () => rights,
  isStillValid: () => true,
  require() {},
  refuse(refusal) {
    throw refusal;
  },
  guard: () => undefined,
};

/** Cancels tasks for that caller. */
export function finderOf(broker: Broker): Pick<TaskLookup, 'cancel'> {
  return {
    cancel: ({ mailbox, taskId, reason }, _by, done) => broker.cancel(mailbox, taskId, reason, done),
  };
}
