/** The entry point of a bundle with its own copies of the SDK and of `ai`. */
export * as ai from 'ai';
export * from '../../../src/client/ai-sdk/index.ts';
export * as chat from '../../../src/client/chat/index.ts';
export * from '../../../src/client/index.ts';
export * from '../../../src/client/testing/index.ts';
