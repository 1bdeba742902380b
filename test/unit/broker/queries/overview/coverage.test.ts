/** For every alert and every cause of a wait: how the overview shows it, or why it does not. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { ALERTS } from '../../../../../operator/plan/resources/alerts.ts';
import { emptyCounts } from '../../../../../src/broker/queries/overview/counts.ts';
import { PROBLEM_KINDS } from '../../../../../src/wire/documents/problem-kinds.ts';
import { WaitCauseSchema } from '../../../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { ROOT } from '../../../../suites.ts';

/** A reason in `attention`, a kind in `problems`, or why neither shows it. */
type Decision = string | { readonly not: string };

const USUAL = { not: 'programs that work as intended wait for this, and the wait ends by itself' };
const TREND = { not: 'only a rate or a duration over minutes tells it from ordinary load' };
const EVENT = { not: 'it is a past event, which leaves no state to show' };
const EARLY = { not: 'it warns before tasks are affected, and needs a notification instead of a screen' };
const OPERATOR = { not: 'only the Kubernetes operator knows it' };

const BY_ALERT: Readonly<Record<string, Decision>> = {
  AgentHubBrokerDown: 'lost',
  AgentHubNoBroker: { not: 'no broker answers, which every screen of the console says' },
  AgentHubAgentsUnserved: 'unserved',
  AgentHubTasksWait: 'growing',
  AgentHubTaskHangs: TREND,
  AgentHubDeadLetters: 'deadLetters',
  AgentHubWorkDeleted: EVENT,
  AgentHubRefuses: TREND,
  AgentHubSessionsRefused: TREND,
  AgentHubCopiesDropped: TREND,
  AgentHubShardWithoutOwner: 'ownerless',
  AgentHubHandOverStuck: TREND,
  AgentHubOwnerFailed: EVENT,
  AgentHubUnreadableRecord: EVENT,
  AgentHubClockSkew: EARLY,
  AgentHubLogSlow: TREND,
  AgentHubDiskHangs: 'stalled',
  AgentHubLogFills: 'logFull',
  AgentHubMemoryHigh: 'memoryFull',
  AgentHubLoopBusy: TREND,
  AgentHubNatsUnreachable: 'cutOff',
  AgentHubBrokerCutOff: 'cutOff',
  AgentHubNatsServerProblem: 'natsDegraded',
  AgentHubReaderBehind: TREND,
  AgentHubNatsNoQuorum: 'stalled',
  AgentHubNatsReplicasBehind: 'natsDegraded',
  AgentHubCertificateExpires: EARLY,
  AgentHubStoreLoss: 'dataLost',
  AgentHubErasureOverdue: { not: 'erasures need their own permission, and have their own screen' },
  AgentHubServiceOutage: 'outage',
  AgentHubTasksHeld: 'held',
  AgentHubWorkerSetAside: 'setAside',
  AgentHubOperatorNotLeading: OPERATOR,
  AgentHubReconcileFails: OPERATOR,
  AgentHubDegraded: OPERATOR,
  AgentHubCapacityStale: OPERATOR,
  AgentHubDrainOverdue: OPERATOR,
  AgentHubUnavailable: OPERATOR,
  AgentHubDataLost: 'dataLost',
  AgentHubNatsColocated: OPERATOR,
  AgentHubIndexerUnavailable: OPERATOR,
  AgentHubBackupFailed: OPERATOR,
  AgentHubBackupOverdue: OPERATOR,
  AgentHubFeatureLevelHeld: OPERATOR,
};

const BY_WAIT_CAUSE: Readonly<Record<string, Decision>> = {
  TURN: USUAL,
  DELAY: USUAL,
  BACKOFF: USUAL,
  NO_WORKER: 'unserved',
  TYPE: 'unaccepted',
  CREDIT: 'growing',
  WORK: USUAL,
  LOG: 'logFull',
  OWNER: 'drained',
  ENDING: USUAL,
  THROTTLE: 'stopped',
  SUSPECT: USUAL,
  INPUT: 'questions',
  SERIAL_KEY: USUAL,
  PAUSED: 'paused',
  SUBTASKS: USUAL,
  SLEEP: USUAL,
  OLD_WORKERS: 'unaccepted',
  STEP_COST: USUAL,
  OUTAGE: 'outage',
  HELD: 'held',
};

const SHOWN = [...Object.keys(emptyCounts().attention), ...PROBLEM_KINDS];

test('every alert has a decision', () => {
  expect(Object.keys(BY_ALERT).sort()).toEqual(ALERTS.map(({ alert }) => alert).sort());
});

test('every cause of a wait has a decision', () => {
  const causes = WaitCauseSchema.values.filter(({ number }) => number > 0).map(({ localName }) => localName);
  expect(Object.keys(BY_WAIT_CAUSE).sort()).toEqual(causes.sort());
});

test('the overview has all that the decisions name, and the manual explains it', () => {
  const decisions = [...Object.values(BY_ALERT), ...Object.values(BY_WAIT_CAUSE)];
  expect(decisions.filter((one) => typeof one === 'string' && !SHOWN.includes(one))).toEqual([]);
  const manual = readFileSync(join(ROOT, 'docs/reference/overview-api.md'), 'utf8');
  expect(SHOWN.filter((name) => !manual.includes(`| \`${name}\``))).toEqual([]);
});
