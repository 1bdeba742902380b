import { relative } from 'node:path';
import JestSequencer from '@jest/test-sequencer';

/** From the slowest kind of file to the fastest. All other files follow. Each target prints its slowest files. */
const SLOW_FIRST = [
  /^test\/(unit\/all\.group|stored-data\/)/,
  /^test\/(integration\/(tasks|client)|conformance\/sdk)\/all\.group|\/(python-sdk|adapters)\.test/,
  /^test\/(integration\/(access|nats|cluster|cli|admin)|operator)\/all\.group|\/sdks\/go\.test/,
  /^test\/release\/(python-journals|journals|workloads|stored-data)\.test|\/random-handlers\.test/,
  /^test\/(integration\/(sdks|frameworks)|conformance\/(sdk|replay)|sim|console)\//,
  /^test\/(release|chaos|conformance|integration\/project)\/|group\.ts$|^test\/operator\/operator/,
  /^test\/(?!unit\/)/,
];

function rank({ context, path }) {
  const index = SLOW_FIRST.findIndex((kind) => kind.test(relative(context.config.rootDir, path)));
  return index === -1 ? SLOW_FIRST.length : index;
}

/**
 * Starts the slow files first, so that no core is idle at the end. In a new clone, Jest would start the smallest files last,
 * and many of those run a whole suite.
 */
export default class Sequencer extends JestSequencer {
  sort(tests) {
    return super.sort(tests).sort((a, b) => rank(a) - rank(b));
  }
}
