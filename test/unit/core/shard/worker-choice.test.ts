import { expect, test } from '@jest/globals';
import { tiersOf } from '../../../../src/core/shard/worker-choice.ts';

const TASK = {
  replayVersion: 0,
  isSuspect: false,
  isHeld: false,
  hasFailed: false,
  isLastAttempt: false,
  mayWait: true,
};
const RETRY = { hasFailed: true };
const LAST = { hasFailed: true, isLastAttempt: true };

const WORKER = {
  acceptsType: true,
  replayVersion: 2,
  acceptsSuspects: true,
  hasTried: false,
  health: 'proven',
  isTrialDue: false,
};
const WORKERS = {
  proven: {},
  new: { health: 'unknown' },
  tried: { hasTried: true },
  failing: { health: 'failing' },
  triedFailing: { health: 'failing', hasTried: true },
  outlier: { health: 'outlier' },
  triedOutlier: { health: 'outlier', hasTried: true },
  onTrial: { health: 'outlier', isTrialDue: true },
  otherType: { acceptsType: false },
  oldSdk: { replayVersion: 1 },
  probing: { acceptsSuspects: false },
};

// `a b > c`: a and b are the first tier, and c joins in the second.
test.each([
  ['a new task goes to any worker for its type', {}, 'proven new failing otherType', 'proven new failing'],
  ['a journal needs an SDK that can continue it', { replayVersion: 2 }, 'proven oldSdk', 'proven'],
  ['a suspect avoids a worker with another suspect', { isSuspect: true }, 'proven probing', 'proven'],
  [
    'a held task prefers untried workers, whatever their health',
    { isHeld: true, ...RETRY },
    'tried failing',
    'failing > tried',
  ],
  [
    'a retry prefers the likeliest success',
    RETRY,
    'triedFailing failing tried new proven',
    'proven > new > tried > failing > triedFailing',
  ],
  ['a last attempt waits for the best workers', LAST, 'triedFailing new', 'new'],
  ['that wait ends', { ...LAST, mayWait: false }, 'triedFailing new', 'new > triedFailing'],
  [
    'a last attempt does not wait for a worker that can not run it',
    LAST,
    'triedFailing otherType',
    'triedFailing',
  ],
  [
    'the only attempt of a task waits for nobody',
    { isLastAttempt: true },
    'proven failing',
    'proven failing',
  ],
  ['an outlier is set aside', {}, 'outlier failing', 'failing'],
  ['an outlier gets a trial task', {}, 'onTrial proven', 'onTrial proven'],
  ['a retry is a trial only if no other worker is free', RETRY, 'onTrial proven', 'proven > onTrial'],
  ['a last attempt is never a trial', { ...LAST, mayWait: false }, 'onTrial proven', 'proven'],
  ['nor is an only attempt', { isLastAttempt: true }, 'onTrial proven', 'proven'],
  ['if all workers fail, none is set aside', {}, 'outlier onTrial', 'outlier onTrial'],
  ['if all workers fail, a last attempt still has one', LAST, 'triedOutlier outlier', 'outlier'],
  ['a worker for another type is no alternative', {}, 'outlier otherType', 'outlier'],
  ['nor is one with an old SDK', { replayVersion: 2 }, 'outlier oldSdk', 'outlier'],
  ['a retry may have no worker', RETRY, 'otherType', ''],
])('%s', (_title, task, names, expected) => {
  const all = names.split(' ');
  const tiers = tiersOf({ ...TASK, ...task }, { all, factsOf: (name) => ({ ...WORKER, ...WORKERS[name] }) });
  const joining = tiers.map((tier, index) => all.filter((name) => tier(name) && !tiers[index - 1]?.(name)));
  expect(joining.map((tier) => tier.join(' ')).join(' > ')).toBe(expected);
});
