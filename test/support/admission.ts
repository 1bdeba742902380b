import type { Broker } from '../../src/broker/broker.ts';
import type { Admission } from '../../src/auth/access-control.ts';
import type { TaskFinder } from '../../src/api/tasks/lookup.ts';
import { ANONYMOUS } from '../../src/auth/policy/principal.ts';
import { Names } from '../../src/wire/native/namespace-mapper.ts';
import { Rights } from '../../src/auth/policy/permissions.ts';

const rights = Rights.of(ANONYMOUS, undefined);

/** Admits a caller to everything that agents may do, for tests that are not about access. */
export const ANYBODY: Admission = {
  names: Names.of(''),
  apart: false,
  principal: ANONYMOUS,
  peer: 'test',
  actor: { who: 'anonymous', peer: 'test' },
  rights,
  judged: () => rights,
  stands: () => true,
  require() {},
  refuse(refusal) {
    throw refusal;
  },
  guard: () => undefined,
};

/** Cancels tasks for that caller. */
export function finderOf(broker: Broker): Pick<TaskFinder, 'cancel'> {
  return {
    cancel: ({ mailbox, taskId, reason }, _by, done) => broker.cancel(mailbox, taskId, reason, done),
  };
}
