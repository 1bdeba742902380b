import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { WatchedFile } from '../../../src/config/watched-file.ts';
import { silent } from '../../../src/std/logger.ts';
import { systemClock } from '../../../src/std/system.ts';
import { until } from '../../support/inbox.ts';

const dir = mkdtempSync(join(tmpdir(), 'agenthub-live-'));

afterAll(() => rmSync(dir, { recursive: true, force: true }));

test('a deleted file keeps its value, and causes one error until it is back', async () => {
  const path = join(dir, 'tokens');
  const errors: string[] = [];
  let polls = 0;
  const after = (_ms: number, run: () => void) => {
    polls++;
    return systemClock.after(1, run);
  };
  writeFileSync(path, 'one');
  const file = new WatchedFile({
    path,
    what: 'auth.tokensFile',
    clock: { ...systemClock, after },
    logger: { ...silent, error: (_fields, message) => errors.push(message) },
    read: (text) => text,
  });
  try {
    rmSync(path);
    await until(() => errors.length > 0);
    const seen = polls;
    await until(() => polls > seen + 3);
    expect(errors).toEqual([expect.stringContaining("auth.tokensFile can't be read any more")]);
    expect(file.value).toBe('one');
    writeFileSync(path, 'two');
    await until(() => file.value === 'two');
    rmSync(path);
    await until(() => errors.length === 2);
  } finally {
    file.close();
  }
});

test('a partly written file is not loaded until its content is stable', async () => {
  const path = join(dir, 'policy');
  let poll = (): void => {};
  const after = (_ms: number, run: () => void) => {
    poll = run;
    return { cancel() {} };
  };
  /** Runs one poll. */
  const pollOnce = async (): Promise<void> => {
    const last = poll;
    last();
    await until(() => poll !== last);
  };
  writeFileSync(path, 'one two');
  const values: string[] = [];
  const file = new WatchedFile({
    path,
    what: 'auth.policyFile',
    clock: { ...systemClock, after },
    logger: silent,
    read: (text) => text,
    onReload: (): unknown => values.push(file.value),
  });
  for (const written of ['', 'one', 'one three', 'one three']) {
    writeFileSync(path, written);
    await pollOnce();
  }
  expect(values).toEqual(['one three']);
  file.close();
});

test('an emptied file keeps its value, but a file with only a comment is loaded', async () => {
  const path = join(dir, 'throttles');
  const errors: unknown[] = [];
  const reloads: unknown[] = [];
  writeFileSync(path, 'type:ask=2');
  const file = new WatchedFile({
    path,
    what: 'delivery.throttlesFile',
    clock: { ...systemClock, after: (_ms, run) => systemClock.after(1, run) },
    logger: { ...silent, error: (fields) => errors.push(fields) },
    onReload: (error) => reloads.push(error?.code),
    read: (text) => text,
  });
  try {
    for (const empty of ['', '\n']) {
      writeFileSync(path, empty);
      await until(() => errors.length > 0);
      expect(errors.splice(0)).toEqual([{ path, error: expect.stringContaining('it is empty') }]);
      expect(file.value).toBe('type:ask=2');
    }
    expect(reloads).toEqual(['invalid', 'invalid']);
    writeFileSync(path, '# no limits any more');
    await until(() => file.value === '# no limits any more');
  } finally {
    file.close();
  }
});

test('a file may have a byte order mark, at the start and when it changes', async () => {
  const path = join(dir, 'namespaces');
  writeFileSync(path, '\ufeffone');
  const file = new WatchedFile({
    path,
    what: 'auth.namespacesFile',
    clock: { ...systemClock, after: (_ms, run) => systemClock.after(1, run) },
    logger: silent,
    read: (text) => text,
  });
  try {
    expect(file.value).toBe('one');
    writeFileSync(path, '\ufefftwo');
    await until(() => file.value !== 'one');
    expect(file.value).toBe('two');
  } finally {
    file.close();
  }
});
