import { describe, expect, test } from '@jest/globals';
import { configKeys, describeConfig } from '../../../src/config/keys.ts';

describe('configuration keys', () => {
  test('every key has a description, and documents the values that it accepts', () => {
    expect(configKeys().length).toBeGreaterThan(50);
    for (const { description, kind } of configKeys()) {
      expect(description).toMatch(/\.$/);
      expect(kind.accepts).not.toBe('');
    }
    for (const { description } of describeConfig()) expect(description).not.toBe('');
  });

  test('the names of variables and flags are derived from the key', () => {
    const sync = configKeys().find(({ key }) => key === 'data.syncIntervalMs');
    expect(sync).toMatchObject({
      env: ['AGENTHUB_DATA_SYNC_INTERVAL_MS'],
      flags: ['data-sync-interval-ms'],
      default: '100ms',
    });
    const port = configKeys().find(({ key }) => key === 'grpc.port');
    expect(port).toMatchObject({ env: ['AGENTHUB_GRPC_PORT'], flags: ['grpc-port', 'port'] });
  });

  test('no key, variable or flag name is used twice', () => {
    for (const names of [
      configKeys().flatMap(({ env }) => env),
      // One flag names the host and the port of a client's broker.
      configKeys().flatMap(({ key, flags }) => (key === 'client.port' ? [] : flags)),
      configKeys().map(({ key }) => key),
    ]) {
      expect(new Set(names).size).toBe(names.length);
    }
  });

  test('every default is accepted by its own key', () => {
    for (const { key, default: value, kind } of configKeys()) {
      if (value !== '') expect([key, kind.parse(value)]).not.toEqual([key, undefined]);
    }
  });
});

test('every example in a hint is accepted by its key', () => {
  for (const { key, kind } of configKeys()) {
    const examples = /^such as ([^;]+)/.exec(kind.hint)?.[1]?.split(/,(?: or)? | or /) ?? [];
    for (const example of examples) expect([key, example, kind.parse(example)]).not.toContain(undefined);
  }
});
