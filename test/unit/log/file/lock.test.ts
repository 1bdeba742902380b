import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmod, mkdir, mkdtemp, readdir, readFile, rm, utimes, writeFile } from 'node:fs/promises';
import { connect, createServer } from 'node:net';
import { hostname, tmpdir } from 'node:os';
import { join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { lockFolder } from '../../../../src/log/file/lock.ts';

const LOCK = new URL('../../../../src/log/file/lock.ts', import.meta.url).href;
/**
 * A program that locks its working directory, reports the outcome, and keeps running. It changes its user only after the
 * import, because that user may have no access to the checkout.
 */
const HOLDER = `
  const { lockFolder } = await import(process.argv[1]);
  if (process.argv[2]) process.setuid(Number(process.argv[2]));
  try {
    await lockFolder('.');
    console.log('held');
    setInterval(() => {}, 1000);
  } catch (error) {
    console.log(error.message);
  }
`;
/** An unprivileged user, because root ignores file modes. */
const UNPRIVILEGED_USER = process.getuid?.() === 0 ? '65534' : '';

describe('the lock of a folder', () => {
  let folder = '';

  beforeEach(async () => {
    folder = await mkdtemp(join(tmpdir(), 'agenthub-lock-'));
  });

  afterEach(() => rm(folder, { recursive: true }));

  /** Starts another process that tries to lock the folder. Returns its output, and a function that kills it. */
  async function contender(user = ''): Promise<{ says: string; pid: number; kill: () => Promise<void> }> {
    const child = spawn(process.execPath, ['--input-type=module', '-e', HOLDER, LOCK, user], { cwd: folder });
    const ended = new Promise<void>((resolve) => child.on('close', () => resolve()));
    const says = await new Promise<string>((resolve) => {
      child.stdout.once('data', (bytes: Buffer) => resolve(bytes.toString().trim()));
      child.stderr.once('data', (bytes: Buffer) => resolve(bytes.toString()));
    });
    const kill = async (): Promise<void> => {
      child.kill('SIGKILL');
      await ended;
    };
    return { says, pid: child.pid as number, kill };
  }

  test('a folder has one lock holder at a time', async () => {
    const lock = await lockFolder(folder);
    await expect(lockFolder(folder)).rejects.toMatchObject({ code: 'conflict' });
    await expect(lockFolder(folder)).rejects.toThrow(`${folder} is in use by process ${process.pid}`);
    await lock.release();
    const next = await lockFolder(folder);
    await next.release();
    expect(await readdir(folder)).toEqual([]);
  });

  test('other processes are refused, with the name of the holder', async () => {
    const other = await contender();
    expect(other.says).toBe('held');
    await expect(lockFolder(folder)).rejects.toThrow(`process ${other.pid} on ${hostname()}`);
    expect((await contender()).says).toContain('is in use by process');
    await other.kill();
  });

  test('another user who cannot probe the lock is told how to clear a stale one', async () => {
    const other = await contender();
    await other.kill();
    await chmod(folder, 0o777);
    await chmod(join(folder, (await readdir(folder))[0]!), 0);
    expect((await contender(UNPRIVILEGED_USER)).says).toContain(
      'if none runs, change the owner of its files',
    );
  });

  test('the lock is released when its holder dies', async () => {
    const other = await contender();
    await other.kill();
    expect(await readdir(folder)).toHaveLength(1);
    const lock = await lockFolder(folder);
    expect(await readdir(folder)).toHaveLength(1);
    await lock.release();
  });

  test('at most one of many concurrent attempts gets the lock, and a later one succeeds', async () => {
    for (let round = 0; round < 10; round++) {
      const results = await Promise.allSettled(Array.from({ length: 8 }, () => lockFolder(folder)));
      const held = results.flatMap((result) => (result.status === 'fulfilled' ? [result.value] : []));
      expect(held.length).toBeLessThanOrEqual(1);
      for (const lock of held) await lock.release();
      const next = await lockFolder(folder);
      await next.release();
    }
  });

  test('locking works with a path of any length', async () => {
    const deep = join(folder, 'x'.repeat(200), 'y'.repeat(200));
    await mkdir(deep, { recursive: true });
    const lock = await lockFolder(deep);
    await expect(lockFolder(deep)).rejects.toMatchObject({ code: 'conflict' });
    await lock.release();
  });

  test('the lock is released even if a probing client never disconnects', async () => {
    const lock = await lockFolder(folder);
    const [name] = await readdir(folder);
    const probe = connect({ path: join(folder, name!), allowHalfOpen: true }).resume();
    await once(probe, 'end');
    await lock.release();
    probe.destroy();
  });

  test('an unresponsive holder keeps the lock', async () => {
    const mute = createServer(() => {});
    await new Promise<void>((resolve) => mute.listen(join(folder, 'lock-mute'), resolve));
    await expect(lockFolder(folder)).rejects.toMatchObject({ code: 'conflict' });
    await new Promise((resolve) => mute.close(resolve));
  });

  describe('without sockets', () => {
    const options = { sockets: false };

    test('a lock file has one holder at a time', async () => {
      const lock = await lockFolder(folder, options);
      await expect(lockFolder(folder, options)).rejects.toMatchObject({ code: 'conflict' });
      await lock.release();
      await (await lockFolder(folder, options)).release();
    });

    test('a lock file is taken over from a dead process, but not from another machine', async () => {
      const file = join(folder, 'lock.json');
      const other = await contender();
      await other.kill();
      await writeFile(file, JSON.stringify({ pid: other.pid, host: hostname() }));
      await (await lockFolder(folder, options)).release();
      await writeFile(file, JSON.stringify({ pid: other.pid, host: 'elsewhere' }));
      await expect(lockFolder(folder, options)).rejects.toThrow('elsewhere');
    });

    test('an empty lock file is taken over when it is old, but not while its holder may be writing it', async () => {
      const file = join(folder, 'lock.json');
      const setAge = (seconds: number) => utimes(file, 0, Date.now() / 1000 - seconds);
      await writeFile(file, '');
      await setAge(-60);
      await expect(lockFolder(folder, options)).rejects.toMatchObject({ code: 'conflict' });
      await setAge(60);
      await (await lockFolder(folder, options)).release();
    });

    test('of two processes that take over the same stale lock file, the last one wins', async () => {
      const file = join(folder, 'lock.json');
      const dead = { pid: process.pid, host: hostname(), self: '0123456789abcdef' };
      await writeFile(file, JSON.stringify(dead));
      const first = lockFolder(folder, options);
      while ((await readFile(file, 'utf8').catch(() => '')).includes(dead.self)) await nextTurn();
      await writeFile(file, JSON.stringify({ pid: process.ppid, host: hostname() }));
      await expect(first).rejects.toMatchObject({ code: 'conflict' });
    });

    test('a lock file is taken over from an earlier process with the same pid, as after a container restart', async () => {
      const earlier = { pid: process.pid, host: hostname(), self: '0123456789abcdef' };
      await writeFile(join(folder, 'lock.json'), JSON.stringify(earlier));
      await (await lockFolder(folder, options)).release();
    });
  });
});
