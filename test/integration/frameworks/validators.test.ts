/** Validators that decide differently in a replay, and output types that change. The oracle is the undisturbed run. */
import { beforeAll, describe, expect, jest, test } from '@jest/globals';
import { casesOf } from '../../support/full-form.ts';
import type { Change, Disturbance } from '../../support/validators/booking.ts';
import type { Outcome } from '../../support/validators/run-bookings.ts';
import { runBookings } from '../../support/validators/run-bookings.ts';

const AFTER_STEP: Disturbance[] = [
  'a failure after the step',
  'a kill after the step',
  'a sleep after the step',
];
const AFTER_TOOL: Disturbance[] = [
  'a failure after the tool',
  'a kill after the tool',
  'a sleep after the tool',
];

/** The effects of the undisturbed run, whose last effect is also its answer. */
const CHANGES: [change: Change, concerns: 'argument' | 'output', effects: string[]][] = [
  ['an argument is valid once', 'argument', ['seat 1', 'slot 1']],
  ['an argument is valid only later', 'argument', ['seat 2', 'slot 1']],
  ['the argument and the output are valid once', 'output', ['seat 1', 'slot 1']],
  ['an output is valid only later', 'output', ['seat 1', 'slot 2']],
  ['the output gains a field', 'output', ['seat 1', 'slot 1']],
  ['the output has a validator, and gains a field', 'output', ['seat 1', 'slot 1']],
];

const NEW_FIELDS: Change[] = ['the output gains a field', 'the output has a validator, and gains a field'];

/**
 * `retries` includes true if the framework can retry an invalid output. `holds` has the changes after which the adapter has no
 * valid output for a replay. After any other change, the task must succeed.
 */
const ADAPTERS: { adapter: string; retries: boolean[]; holds: Change[] }[] = [
  {
    adapter: 'ai-sdk',
    retries: [false],
    holds: [...NEW_FIELDS, 'the argument and the output are valid once'],
  },
  { adapter: 'pydantic-ai', retries: [false, true], holds: ['the output gains a field'] },
  { adapter: 'openai-agents', retries: [false], holds: NEW_FIELDS },
  { adapter: 'langchain', retries: [false, true], holds: NEW_FIELDS },
];

const SECTION = 'see "Validators"';

jest.setTimeout(300_000);

describe.each(ADAPTERS)('$adapter', ({ adapter, retries: choices, holds }) => {
  const all = CHANGES.flatMap(([change, concerns, effects]) =>
    (['nothing', ...(concerns === 'argument' ? AFTER_TOOL : []), ...AFTER_STEP] as const).flatMap(
      (disturbance) =>
        (concerns === 'output' ? choices : [false]).flatMap((retries) =>
          (['hold', 'continue'] as const).map((onChange) => ({
            change,
            disturbance,
            retries,
            onChange,
            effects,
          })),
        ),
    ),
  );
  const rows = casesOf(all, ({ disturbance }) => disturbance.includes('kill'));
  let outcomes: Outcome[];

  beforeAll(async () => {
    outcomes = await runBookings(adapter, rows);
  });

  test.each(rows)('$change, $disturbance, onChange $onChange, retries $retries', (row) => {
    const { change, disturbance, onChange, effects } = row;
    const outcome = outcomes[rows.indexOf(row)]!;
    if (disturbance === 'nothing' || !holds.includes(change))
      expect(outcome).toEqual({ state: 'succeeded', effects, text: effects.at(-1), warnings: [] });
    else if (onChange === 'hold')
      expect(outcome).toMatchObject({ state: 'held', effects, text: expect.stringContaining(SECTION) });
    else expect(outcome.warnings).toContainEqual(expect.stringMatching(/^changed: .*no longer valid/));
  });
});
