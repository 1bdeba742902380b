import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmod, mkdir, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { connect, createServer } from 'node:net';
import { hostname, tmpdir } from 'node:os';
import { join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { lockFolder } from '../../../../src/log/file/lock.ts';

const LOCK = new URL('../../../../src/log/file/lock.ts', import.meta.url).href;
/** Takes the folder, says so, and stays. */
const HOLDER = `
  const { lockFolder } = await import(process.argv[1]);
  try {
    await lockFolder(process.argv[2]);
    console.log('held');
    setInterval(() => {}, 1000);
  } catch (error) {
    console.log(error.message);
  }
`;
/** A user that file modes hold for, which they don't for root. */
const ANYBODY = process.getuid?.() === 0 ? { uid: 65_534 } : {};

describe('the lock of a folder', () => {
  let folder = '';

  beforeEach(async () => {
    folder = await mkdtemp(join(tmpdir(), 'agenthub-lock-'));
  });

  afterEach(() => rm(folder, { recursive: true }));

  /** Another process that tries to hold the folder: what it says, and how to kill it. */
  async function contender(user = {}): Promise<{ says: string; pid: number; kill: () => Promise<void> }> {
    const child = spawn(process.execPath, ['--input-type=module', '-e', HOLDER, LOCK, folder], user);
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

  test('is for one at a time', async () => {
    const lock = await lockFolder(folder);
    await expect(lockFolder(folder)).rejects.toMatchObject({ code: 'conflict' });
    await expect(lockFolder(folder)).rejects.toThrow(`${folder} is in use by process ${process.pid}`);
    await lock.release();
    const next = await lockFolder(folder);
    await next.release();
    expect(await readdir(folder)).toEqual([]);
  });

  test('keeps other processes out, and names itself to them', async () => {
    const other = await contender();
    expect(other.says).toBe('held');
    await expect(lockFolder(folder)).rejects.toThrow(`process ${other.pid} on ${hostname()}`);
    expect((await contender()).says).toContain('is in use by process');
    await other.kill();
  });

  test('can not be asked for by another user, who is told what to do if it was left behind', async () => {
    const other = await contender();
    await other.kill();
    await chmod(folder, 0o777);
    await chmod(join(folder, (await readdir(folder))[0]!), 0);
    expect((await contender(ANYBODY)).says).toContain('if none runs, give its files to this user');
  });

  test('is released by the death of its holder', async () => {
    const other = await contender();
    await other.kill();
    expect(await readdir(folder)).toHaveLength(1);
    const lock = await lockFolder(folder);
    expect(await readdir(folder)).toHaveLength(1);
    await lock.release();
  });

  test('of many that come at once goes to one at most, and to the next one after', async () => {
    for (let round = 0; round < 10; round++) {
      const results = await Promise.allSettled(Array.from({ length: 8 }, () => lockFolder(folder)));
      const held = results.flatMap((result) => (result.status === 'fulfilled' ? [result.value] : []));
      expect(held.length).toBeLessThanOrEqual(1);
      for (const lock of held) await lock.release();
      const next = await lockFolder(folder);
      await next.release();
    }
  });

  test('works however long the path is', async () => {
    const deep = join(folder, 'x'.repeat(200), 'y'.repeat(200));
    await mkdir(deep, { recursive: true });
    const lock = await lockFolder(deep);
    await expect(lockFolder(deep)).rejects.toMatchObject({ code: 'conflict' });
    await lock.release();
  });

  test('is released though somebody who asked for its holder does not hang up', async () => {
    const lock = await lockFolder(folder);
    const [name] = await readdir(folder);
    const asking = connect({ path: join(folder, name!), allowHalfOpen: true }).resume();
    await once(asking, 'end');
    await lock.release();
    asking.destroy();
  });

  test('is held by who does not answer as well', async () => {
    const mute = createServer(() => {});
    await new Promise<void>((resolve) => mute.listen(join(folder, 'lock-mute'), resolve));
    await expect(lockFolder(folder)).rejects.toMatchObject({ code: 'conflict' });
    await new Promise((resolve) => mute.close(resolve));
  });

  describe('where sockets are not possible', () => {
    const options = { sockets: false };

    test('is for one at a time, too', async () => {
      const lock = await lockFolder(folder, options);
      await expect(lockFolder(folder, options)).rejects.toMatchObject({ code: 'conflict' });
      await lock.release();
      await (await lockFolder(folder, options)).release();
    });

    test('is taken from the dead, and not from another machine', async () => {
      const file = join(folder, 'lock.json');
      const other = await contender();
      await other.kill();
      await writeFile(file, JSON.stringify({ pid: other.pid, host: hostname() }));
      await (await lockFolder(folder, options)).release();
      await writeFile(file, JSON.stringify({ pid: other.pid, host: 'elsewhere' }));
      await expect(lockFolder(folder, options)).rejects.toThrow('elsewhere');
    });

    test('belongs to the last one of two that take it from the same dead process', async () => {
      const file = join(folder, 'lock.json');
      const dead = { pid: process.pid, host: hostname(), self: '0123456789abcdef' };
      await writeFile(file, JSON.stringify(dead));
      const first = lockFolder(folder, options);
      while ((await readFile(file, 'utf8').catch(() => '')).includes(dead.self)) await nextTurn();
      await writeFile(file, JSON.stringify({ pid: process.ppid, host: hostname() }));
      await expect(first).rejects.toMatchObject({ code: 'conflict' });
    });

    test('is taken from an earlier process with the same number, as in a container that was killed', async () => {
      const earlier = { pid: process.pid, host: hostname(), self: '0123456789abcdef' };
      await writeFile(join(folder, 'lock.json'), JSON.stringify(earlier));
      await (await lockFolder(folder, options)).release();
    });
  });
});
