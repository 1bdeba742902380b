import { getHeapStatistics } from 'node:v8';
import type { Memory } from './memory-in-use.ts';

let lastRss = 0;

/**
 * Like `process.memoryUsage`, which opens a file in /proc for the RSS, and so throws while the process has no free file
 * descriptor. This function then repeats the last RSS.
 */
export function memoryUsage(): Memory {
  try {
    const memory = process.memoryUsage();
    lastRss = memory.rss;
    return memory;
  } catch {
    const heap = getHeapStatistics();
    return {
      rss: lastRss || heap.total_heap_size + heap.external_memory,
      heapUsed: heap.used_heap_size,
      heapTotal: heap.total_heap_size,
      external: heap.external_memory,
    };
  }
}
