import config from '../../jest.config.js';

/** Tests that need root, most of them on a real Kubernetes: `make kube-test`. */
export default {
  ...config,
  rootDir: '../..',
  testMatch: ['<rootDir>/test/kube/**/*.test.ts', '<rootDir>/test/chaos/disks/*.test.ts'],
  testPathIgnorePatterns: ['/node_modules/'],
  testTimeout: 600_000,
  maxWorkers: 1,
};
