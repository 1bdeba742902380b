import { expect, test } from '@jest/globals';
import { featureRefusal } from '../../../../src/broker/base/feature-gate.ts';

test('a feature is refused only below its level, with both levels and the cure', () => {
  expect([featureRefusal(7, 7), featureRefusal(8, 7)]).toEqual([undefined, undefined]);
  expect(featureRefusal(6, 7, 'header')).toMatchObject({
    code: 'precondition',
    field: 'header',
    message:
      'header: this needs feature level 7, and the cluster has level 6; upgrade all brokers, and raise cluster.featureLevel if it is set',
  });
});
