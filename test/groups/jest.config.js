import config from '../../jest.config.js';
import { MEMBERS } from './members.ts';

/** The same tests as in the main configuration, with most files in groups: `make test` without `TESTS`. */
export default {
  ...config,
  rootDir: '../..',
  testMatch: [...config.testMatch, '<rootDir>/test/groups/*.group.ts'],
  testPathIgnorePatterns: [...config.testPathIgnorePatterns, ...MEMBERS.map((path) => `<rootDir>/${path}`)],
};
