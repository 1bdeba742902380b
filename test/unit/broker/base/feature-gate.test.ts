import { expect, test } from '@jest/globals';
import { requireFeature } from '../../../../src/broker/base/feature-gate.ts';

test('a feature is refused only below its level, with both levels and the cure', () => {
  requireFeature(7, 7, 'header');
  requireFeature(8, 7, 'header');
  expect(() => requireFeature(6, 7, 'header')).toThrow(
    expect.objectContaining({
      code: 'precondition',
      field: 'header',
      message:
        'header: this needs feature level 7, and the cluster has level 6; upgrade all brokers, and raise cluster.featureLevel if it is set',
    }),
  );
});
