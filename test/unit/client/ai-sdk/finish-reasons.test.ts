import { readFileSync } from 'node:fs';
import { expect, test } from '@jest/globals';
import { reportedError } from '../../../../src/client/ai-sdk/finish-reasons.ts';
import { diagnose } from '../../../../src/client/steps/service-errors.ts';

const path = new URL('../../../conformance/sdk/finish-reasons.json', import.meta.url);
const vectors = JSON.parse(readFileSync(path, 'utf8'));

test.each([
  ['outage', 'outage'],
  ['invalid', 'other'],
  ['none', undefined],
])('the shared vectors of the kind %s', (kind, diagnosis) => {
  for (const raw of Object.keys(vectors[kind])) {
    const error = reportedError({ finishReason: { unified: 'other', raw } });
    expect([raw, error && diagnose(error, 0).kind]).toEqual([raw, diagnosis]);
  }
});
