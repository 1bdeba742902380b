import type { MetricSpec } from './spec.ts';

/** Metrics of the Node.js process. */
export const PROCESS_METRICS = {
  cpu: {
    name: 'agenthub_cpu_cores',
    type: 'gauge',
    labels: [],
    unit: 'cores',
    help: 'CPU cores in use by the process, averaged over about 10 s.',
  },
  eventLoop: {
    name: 'agenthub_event_loop_utilization',
    type: 'gauge',
    labels: [],
    unit: '',
    help: 'Fraction of time that the event loop was busy, 0 to 1, averaged over about 10 s.',
  },
  eventLoopDelay: {
    name: 'agenthub_event_loop_delay_seconds',
    type: 'summary',
    labels: ['quantile'],
    unit: 'seconds',
    help: 'Event loop delay in the last 10 s, or since the last scrape if that was earlier; quantile 1 is the maximum.',
  },
  gcPauses: {
    name: 'nodejs_gc_duration_seconds',
    type: 'histogram',
    labels: ['kind'],
    unit: 'seconds',
    help: 'Garbage collection pauses by kind: minor, major, incremental or weakcb.',
  },
  cpuSeconds: {
    name: 'process_cpu_seconds_total',
    type: 'counter',
    labels: [],
    unit: 'seconds',
    help: 'CPU time of the process, user and system.',
  },
  startTime: {
    name: 'process_start_time_seconds',
    type: 'gauge',
    labels: [],
    unit: 'seconds',
    help: 'Start time of the process since the Unix epoch.',
  },
  resident: {
    name: 'process_resident_memory_bytes',
    type: 'gauge',
    labels: [],
    unit: 'bytes',
    help: 'Resident memory of the process.',
  },
  heapUsed: {
    name: 'nodejs_heap_size_used_bytes',
    type: 'gauge',
    labels: [],
    unit: 'bytes',
    help: 'JavaScript heap in use.',
  },
  heapTotal: {
    name: 'nodejs_heap_size_total_bytes',
    type: 'gauge',
    labels: [],
    unit: 'bytes',
    help: 'JavaScript heap reserved.',
  },
  external: {
    name: 'nodejs_external_memory_bytes',
    type: 'gauge',
    labels: [],
    unit: 'bytes',
    help: 'Memory outside the heap that is held by JavaScript objects, such as buffers.',
  },
} as const satisfies Record<string, MetricSpec>;
