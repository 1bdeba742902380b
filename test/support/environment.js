import { runInContext } from 'node:vm';
import { TestEnvironment } from 'jest-environment-node';

/** The built-ins that no test replaces. */
const CONSTANT_GLOBALS =
  `Array ArrayBuffer BigInt Boolean Buffer DataView Error Float64Array Int32Array JSON Map Math Number Object
  Promise Reflect Set String Symbol Uint8Array Uint16Array Uint32Array WeakMap`.split(/\s+/);

/**
 * Jest's environment for Node, with faster built-ins. Jest looks up each global through a proxy, which takes a fifth of the
 * time of a test that computes. A lexical binding is found first.
 */
export default class Environment extends TestEnvironment {
  constructor(config, context) {
    super(config, context);
    runInContext(`const { ${CONSTANT_GLOBALS.join()} } = globalThis;`, this.getVmContext());
  }
}
