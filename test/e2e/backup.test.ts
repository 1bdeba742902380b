import { test } from '@jest/globals';
import { checkBackupUnderLoad } from '../support/load/backup-under-load.ts';

test(
  'a backup of three busy brokers continues, and misses nothing, when the broker that serves it is killed',
  () => checkBackupUnderLoad({ tasks: 6000, killsBroker: true }),
  600_000,
);
