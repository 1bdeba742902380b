import { duration, oneOf, size, UNBOUNDED } from '../kinds.ts';
import { path } from '../paths.ts';
import { GIB, key, MIB, SECOND, section } from './builders.ts';

/** The configuration keys `data.*`. */
export function dataSection() {
  return section('Where tasks are stored.', {
    log: key(
      oneOf('file', 'memory', 'jetstream'),
      'file',
      '`file`: in `dir`. `jetstream`: in NATS, see `nats`. `memory`: nowhere; tasks are lost when the process ends.',
    ),
    dir: key(path, './agenthub-data', 'Folder of the log.'),
    sync: key(
      oneOf('always', 'interval', 'none'),
      'always',
      'When to flush the log to disk (fsync): before every acknowledgement, at an interval, or never.',
    ),
    syncIntervalMs: key(duration(1, 60 * SECOND), '100ms', 'Time between flushes if `sync` is `interval`.'),
    segmentBytes: key(size(MIB, GIB), '64MiB', 'Size of one segment file of the log.'),
    maxBytes: key(
      size(0, UNBOUNDED),
      '0',
      'Largest size of the log, with all payloads. 0: two thirds of the disk.',
    ),
    cacheBytes: key(
      size(MIB, UNBOUNDED),
      '64MiB',
      'Memory for the payloads and the output of unfinished tasks. Beyond it they are only on disk, or in NATS, and are read back when needed.',
    ),
  });
}
