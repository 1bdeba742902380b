import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import { LocalStore } from '../../../src/cluster/local-store.ts';
import { MetadataFile } from '../../../src/cluster/metadata-file.ts';
import { get, put, remove } from '../../support/fixtures/store.ts';

let dir: string;
let file: string;

beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), 'agenthub-store-'));
  file = join(dir, 'metadata.json');
});
afterEach(() => rmSync(dir, { recursive: true, force: true }));

const openFile = () => new LocalStore(new MetadataFile(dir));

describe.each([
  ['in memory', () => new LocalStore()],
  ['in a file', openFile],
])('a local store %s', (_where, open) => {
  test('creating, changing and removing a document requires its last revision', async () => {
    const store = open();
    expect(await get(store, 'a')).toBeUndefined();
    expect(await put(store, 'a', 'one', 0)).toBe(1);
    expect(await put(store, 'a', 'two', 0)).toBe('conflict');
    expect(await put(store, 'a', 'two', 1)).toBe(2);
    expect(await remove(store, 'a', 1)).toBe('conflict');
    expect(await get(store, 'a')).toEqual({ value: 'two', revision: 2 });
    expect(await remove(store, 'a', 2)).toBe('done');
    expect(await put(store, 'a', 'again', 2)).toBe('conflict');
    expect(await put(store, 'a', 'again', 0)).toBe(4);
  });

  test('exactly one of several concurrent writes succeeds', async () => {
    const store = open();
    const outcomes = await Promise.all(['x', 'y', 'z'].map((value) => put(store, 'a', value, 0)));
    expect(outcomes).toEqual([1, 'conflict', 'conflict']);
  });

  test('a watch reports all documents, then ready, then changes until it is stopped', async () => {
    const store = open();
    await put(store, 'a', 'one', 0);
    const seen: string[] = [];
    const watch = store.watch(
      (key, stored) => seen.push(`${key}=${stored?.value}`),
      () => seen.push('ready'),
    );
    await put(store, 'b', 'two', 0);
    await remove(store, 'a', 1);
    watch.stop();
    await put(store, 'c', 'three', 0);
    expect(seen).toEqual(['a=one', 'ready', 'b=two', 'a=undefined']);
  });
});

describe('the metadata file', () => {
  test('documents and revisions survive a restart, also the revision of a removal', async () => {
    const store = openFile();
    await put(store, '__proto__', 'zwei – 二', 0);
    await put(store, 'b', 'removed', 0);
    void remove(store, 'b', 2);
    await store.close();
    const restarted = openFile();
    expect(await get(restarted, '__proto__')).toEqual({ value: 'zwei – 二', revision: 1 });
    expect(await put(restarted, 'b', 'again', 0)).toBe(4);
  });

  test('the file is created by the first write, and only its owner may read it', async () => {
    const store = openFile();
    await get(store, 'a');
    expect(readdirSync(dir)).toEqual([]);
    await put(store, 'a', 'secret', 0);
    expect(readdirSync(dir)).toEqual(['metadata.json']);
    expect(statSync(file).mode & 0o777).toBe(0o600);
  });

  test('a failed write changes neither the store nor the file, and can be repeated', async () => {
    const store = openFile();
    await put(store, 'a', 'one', 0);
    mkdirSync(`${file}.tmp`);
    expect(await put(store, 'a', 'two', 1)).toBe('unavailable');
    expect(await get(store, 'a')).toEqual({ value: 'one', revision: 1 });
    expect(await get(openFile(), 'a')).toEqual({ value: 'one', revision: 1 });
    rmSync(`${file}.tmp`, { recursive: true });
    expect(await put(store, 'a', 'two', 1)).toBe(2);
  });

  test.each(['', '{"format":1,"revi', '{"format":2,"revision":1,"documents":[]}'])(
    'a file with the content %j is reported as corrupt and left unchanged, until it is deleted',
    async (content) => {
      writeFileSync(file, content);
      const store = openFile();
      expect(await put(store, 'a', 'one', 0)).toBe('corrupt');
      expect(readFileSync(file, 'utf8')).toBe(content);
      rmSync(file);
      expect(await put(store, 'a', 'one', 0)).toBe(1);
    },
  );
});
