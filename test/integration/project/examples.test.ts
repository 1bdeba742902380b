import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';

const run = promisify(execFile);
const ROOT = join(import.meta.dirname, '../../..');

describe('make run', () => {
  const folder = mkdtempSync(join(tmpdir(), 'agenthub-texts-'));
  const example = (texts: string) => run(process.execPath, [join(ROOT, 'examples/run.ts'), texts]);

  beforeAll(() => {
    writeFileSync(
      join(folder, 'flat.txt'),
      'The landlord has the stairs swept once a week, at his own expense.',
    );
    writeFileSync(join(folder, 'cat.txt'), 'Our cat sleeps on the sofa most of the day, and hunts at night.');
    const windows = '\uFEFFThe caf\u00e9 opens at seven and closes at noon.\r\n';
    writeFileSync(join(folder, 'wide\u001b]0;title\u0007.txt'), windows);
    writeFileSync(join(folder, 'utf16.txt'), Buffer.from('Menu', 'utf16le'));
    writeFileSync(join(folder, 'old\u001b[2J.txt'), Buffer.from('Menu\r\nCaf\u00e9', 'latin1'));
  });
  afterAll(() => rmSync(folder, { recursive: true }));

  test('the example summarizes each text, names the files that it skips, and prints no escape codes', async () => {
    const { stdout } = await example(folder);
    expect(stdout).toContain('Our cat sleeps on the sofa');
    expect(stdout).toContain('7 tasks accepted, 7 completed, 0 failed');
    expect(stdout).toContain('The café opens at seven');
    expect(stdout).toContain('Skipped old [2J.txt: not UTF-8');
    expect(stdout).toContain('Skipped utf16.txt: binary or UTF-16; save the file as UTF-8');
    expect(stdout.replaceAll('\n', '')).not.toMatch(/\p{Cc}/u);
  });

  test('a missing input folder is reported with exit code 2', async () => {
    await expect(example(join(folder, '\u001b[2Jnone'))).rejects.toMatchObject({
      code: 2,
      stderr: expect.stringMatching(/^There is no folder .*\/ \[2Jnone\. .*INPUT=.*\n$/),
    });
  });
});
