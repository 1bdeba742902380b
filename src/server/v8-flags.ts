import { setFlagsFromString } from 'node:v8';

/**
 * Configures V8's garbage collector for a busy broker. This affects the whole process.
 *
 * Only flags that take effect at run time belong here. One that needs Node's command line would depend on how the
 * broker is started.
 */
export function setV8Flags(): void {
  // Count buffers as part of the heap. By default, every 64 MB of allocated buffers triggers a full collection, even if
  // they have been freed: more than once a second, which doubles the 99th percentile of task latency
  // (https://github.com/nodejs/node/issues/61967).
  setFlagsFromString('--external-memory-accounted-in-global-limit');
  // When many objects from one allocation site survive, as in a burst or a backlog, V8 allocates all later ones in the
  // old generation. There they retain what they reference, such as whole records, until a full collection.
  setFlagsFromString('--no-allocation-site-pretenuring');
  // Let the heap grow to four times its live size between full collections. A broker's JavaScript heap is small, so
  // V8's adaptive factor causes several full collections a second under load. Buffers keep their own, lower factor.
  setFlagsFromString('--heap-growing-percent=300');
}
