import { expect, test } from '@jest/globals';
import { mergeExpositions } from '../../../src/obs/merge-expositions.ts';

const PLAIN = `# HELP agenthub_sessions Sessions.
# TYPE agenthub_sessions gauge
agenthub_sessions 3

# HELP agenthub_credit Credit { by state }.
# TYPE agenthub_credit gauge
agenthub_credit{state="free"} 7
`;

test('every merged sample gets a source label, and keeps its labels and value', () => {
  expect(mergeExpositions('worker', [['1', PLAIN]])).toBe(`# HELP agenthub_sessions Sessions.
# TYPE agenthub_sessions gauge
agenthub_sessions{worker="1"} 3
# HELP agenthub_credit Credit { by state }.
# TYPE agenthub_credit gauge
agenthub_credit{worker="1",state="free"} 7
`);
});

test('the samples of a metric from all sources are grouped under one header', () => {
  const other = '# HELP b B.\n# TYPE b gauge\nb{x="{ }"} 1\n# HELP a A.\n# TYPE a counter\na 2\n';
  const one = '# HELP a A.\n# TYPE a counter\na 1\n';
  expect(
    mergeExpositions('worker', [
      ['1', one],
      ['2', other],
    ]),
  ).toBe(
    [
      '# HELP a A.\n# TYPE a counter\na{worker="1"} 1\na{worker="2"} 2\n',
      '# HELP b B.\n# TYPE b gauge\nb{worker="2",x="{ }"} 1\n',
    ].join(''),
  );
});

test('the series of a histogram stay in one metric family', () => {
  const histogram =
    '# HELP h H.\n# TYPE h histogram\nh_bucket{le="1"} 1\nh_bucket{le="+Inf"} 2\nh_sum 3\nh_count 2\n';
  const text = mergeExpositions('worker', [
    ['1', histogram],
    ['2', histogram],
  ]);
  expect(text.match(/^# TYPE/gm)).toHaveLength(1);
  expect(text).toContain('h_bucket{worker="2",le="+Inf"} 2\nh_sum{worker="2"} 3\nh_count{worker="2"} 2\n');
});

test('merging no sources gives empty text', () => {
  expect(mergeExpositions('worker', [])).toBe('');
});
