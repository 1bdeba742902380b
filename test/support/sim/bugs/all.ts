import { BROKEN_WORKER_BUGS } from './broken-worker-bugs.ts';
import { BROKER_BUGS } from './broker-bugs.ts';
import { CLUSTER_BUGS } from './cluster-bugs.ts';
import { CUT_OFF_BUGS } from './cut-off-bugs.ts';
import { ERASURE_BUGS } from './erasure-bugs.ts';
import { HANDLER_BUGS } from './handler-bugs.ts';
import { HOLD_BUGS } from './hold-bugs.ts';
import { ID_BUGS } from './id-bugs.ts';
import { KEY_BUGS } from './key-bugs.ts';
import { LOAD_BUGS } from './load-bugs.ts';
import { MIXED_BUGS } from './mixed-bugs.ts';
import { OFFLOAD_BUGS } from './offload-bugs.ts';
import { OVERLOAD_BUGS } from './overload-bugs.ts';
import { OWNER_FAILURE_BUGS } from './owner-failure-bugs.ts';
import { PARTITION_BUGS } from './partition-bugs.ts';
import { RESULT_BUGS } from './result-bugs.ts';
import { OUTAGE_BUGS } from './outage-bugs.ts';
import { SHARED_LIMIT_BUGS } from './shared-limit-bugs.ts';
import { SILENCE_BUGS } from './silence-bugs.ts';
import { STEP_BUGS } from './step-bugs.ts';
import { STOP_BUGS } from './stop-bugs.ts';
import { STREAM_BUGS } from './stream-bugs.ts';
import { TREE_BUGS } from './tree-bugs.ts';
import { UPGRADE_BUGS } from './upgrade-bugs.ts';
import { WAIT_BUGS } from './wait-bugs.ts';
import { WINDOW_BUGS } from './window-bugs.ts';

/** All planted bugs, by subject and description. */
export const BUGS = {
  'one broker': BROKER_BUGS,
  'a cluster': CLUSTER_BUGS,
  'load balancing': LOAD_BUGS,
  'silent brokers': SILENCE_BUGS,
  'cut-off brokers': CUT_OFF_BUGS,
  'slow brokers': OVERLOAD_BUGS,
  'planned stops': STOP_BUGS,
  upgrades: UPGRADE_BUGS,
  'failing owners': OWNER_FAILURE_BUGS,
  'chosen ids': ID_BUGS,
  results: RESULT_BUGS,
  streams: STREAM_BUGS,
  keys: KEY_BUGS,
  partitions: PARTITION_BUGS,
  outages: OUTAGE_BUGS,
  holds: HOLD_BUGS,
  'broken workers': BROKEN_WORKER_BUGS,
  'shared limits': SHARED_LIMIT_BUGS,
  'sub-tasks': TREE_BUGS,
  offloading: OFFLOAD_BUGS,
  'mixed features': MIXED_BUGS,
  steps: STEP_BUGS,
  'waits and cleanups': WAIT_BUGS,
  'random handlers': HANDLER_BUGS,
  'shared windows': WINDOW_BUGS,
  erasure: ERASURE_BUGS,
};
