import { NamespaceQuotas } from '../../../src/api/quotas/namespace-quotas.ts';
import { Quotas } from '../../../src/api/quotas/quotas.ts';
import type { SessionAcceptorOptions } from '../../../src/api/sessions/acceptor.ts';
import { SessionAcceptor } from '../../../src/api/sessions/acceptor.ts';
import { Publisher } from '../../../src/api/tasks/publisher.ts';
import type { Caller } from '../../../src/auth/access-control.ts';
import { Permissions } from '../../../src/auth/policy/permissions.ts';
import { ANONYMOUS } from '../../../src/auth/policy/principal.ts';
import type { Logger } from '../../../src/std/logger.ts';
import { silent } from '../../../src/std/logger.ts';
import { NamespaceMapper } from '../../../src/wire/native/namespace-mapper.ts';
import { payloadNotFound } from '../../../src/broker/payloads/upload-store.ts';

const permissions = Permissions.of(ANONYMOUS, undefined);

/** A caller that may do everything, for tests that are not about authorization. */
export const UNRESTRICTED_CALLER: Caller = {
  names: NamespaceMapper.of(''),
  isolated: false,
  principal: ANONYMOUS,
  peer: 'test',
  permissions,
  currentPermissions: () => permissions,
  isStillValid: () => true,
  require() {},
  refuse(refusal) {
    throw refusal;
  },
  guard: () => () => undefined,
  audited: (_operation, _target, run) => run(),
};

interface AcceptorSettings extends Pick<SessionAcceptorOptions, 'broker' | 'clock' | 'random' | 'settings'> {
  readonly maxSessions: number;
  readonly namespaceQuotas?: NamespaceQuotas;
  readonly logger?: Logger;
}

/** The quotas of a simulated broker. Principals have no limits. */
export function createQuotas(settings: Omit<AcceptorSettings, 'random' | 'settings'>): Quotas {
  const { broker, clock, maxSessions, logger = silent } = settings;
  return new Quotas({
    broker,
    clock,
    logger,
    namespaceQuotas: settings.namespaceQuotas ?? new NamespaceQuotas({ broker, clock }),
    limits: {
      sessions: maxSessions,
      sessionsPerPrincipal: 0,
      agentsPerPrincipal: 0,
      queuedBytesPerPrincipal: 0,
    },
  });
}

/** The session acceptor of a simulated broker. Principals have no limits, and every caller may cancel every task. */
export function createAcceptor(settings: AcceptorSettings): SessionAcceptor {
  const { broker, clock } = settings;
  const quotas = createQuotas(settings);
  const payloads: SessionAcceptorOptions['payloads'] = {
    claim: (_ref, _to, _caller, done) => clock.soon(() => done(payloadNotFound())),
  };
  return new SessionAcceptor({
    ...settings,
    quotas,
    publisher: new Publisher(broker, quotas, payloads, {
      checkScheduleChange: (_schedule, _caller, done) => done(undefined),
    }),
    payloads,
    lookup: {
      cancel: ({ mailbox, taskId, reason }, _caller, done) => broker.cancel(mailbox, taskId, reason, done),
    },
  });
}
