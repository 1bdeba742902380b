import { test } from '@jest/globals';
import { checkBackupUnderLoad } from '../../support/load/backup-under-load.ts';

test(
  'a backup of three busy brokers has every earlier task or its result, while shards move and tasks migrate',
  () => checkBackupUnderLoad({ tasks: 900, killsBroker: false }),
  240_000,
);
