import assert from 'node:assert/strict';
import { create } from '@bufbuild/protobuf';
import { FailedSchema } from '../../../src/wire/gen/agenthub/v1/session_pb.ts';
import type { Mutation } from './interrupter.ts';
import type { Program } from './program.ts';
import { plainStep } from './program.ts';
import type { Rig } from './rig.ts';
import { checkRules } from './trial.ts';

/** Readers have the output of this step up to its question, but need the new output before the new question. */
export const ASKING_STEP: Program = {
  hasKeys: true,
  body: [
    plainStep('review', {
      body: [
        { do: 'emit', varies: false },
        { do: 'ask', timeoutMs: 0 },
      ],
    }),
  ],
};

/** The replay registers the same cleanup again, which must still run. */
export const KEPT_CLEANUP: Program = {
  hasKeys: true,
  body: [plainStep('reserve', { body: [{ do: 'cleanup', fails: false }] })],
};

/** Fails the program at its very end, and replays it from its first step. */
export async function checkStepReplay(rig: Rig, { hasKeys, body }: Program): Promise<void> {
  let hasFailed = false;
  const mutation: Mutation = {
    settlement(settlement) {
      if (hasFailed || settlement.verdict.case !== 'completed') return;
      hasFailed = true;
      settlement.verdict = { case: 'failed', value: create(FailedSchema, { error: 'a planned outage' }) };
    },
  };
  const program = { hasKeys, body: [plainStep('first'), ...body, plainStep('last')] };
  const deadLetters = { maxAttempts: 50, maxReplays: 1, fromStep: 'first' };
  const trial = await rig.run({ program, points: [], mutation, deadLetters });
  checkRules([trial]);
  const { notes, replays } = trial.evidence;
  const executions = new Set(notes.map(({ scope }) => scope));
  const results = notes.flatMap(({ kind, value }) => (kind === 'fact' && value.match(/\S+@\d+:\d+/g)) || []);
  assert.equal(replays.length, 1);
  assert.deepEqual(
    results.filter((result) => !executions.has(result)),
    [],
  );
}
