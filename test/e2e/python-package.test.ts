/** The tests of the Python SDK that download packages or a model. */
import { execFile } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { describe, expect, test } from '@jest/globals';
import { brokers } from '../support/brokers/broker.ts';
import { preparePython } from '../support/clients/python.ts';

const python = await preparePython();
const { start } = brokers();

describe('the Python SDK', () => {
  test("the wheel has the broker's version, and runs the example in its README", async () => {
    const folder = mkdtempSync(join(tmpdir(), 'agenthub-wheel-'));
    const build = ['-m', 'pip', 'wheel', '--quiet', '--no-deps', '--wheel-dir', folder, 'packages/python'];
    await promisify(execFile)(python.path, build);
    const { version } = JSON.parse(readFileSync('package.json', 'utf8')) as { version: string };
    const [wheel = ''] = readdirSync(folder);
    expect(wheel).toBe(`agenthub_broker_client-${version}-py3-none-any.whl`);
    expect(readFileSync(join(folder, wheel), 'latin1')).toContain('.dist-info/licenses/LICENSE');

    const address = `localhost:${(await start()).embedded.grpcPort}`;
    const readme = readFileSync('packages/python/README.md', 'utf8');
    const [, example = ''] = /^```python\n([\s\S]*?)^```/m.exec(readme) ?? [];
    // Takes precedence over the installed package.
    const found = `import sys; sys.path.insert(0, "${join(folder, wheel)}")\n`;
    const { stdout } = await python.evaluate(found + example.replace('localhost:50051', address));
    expect(stdout).toBe('HELLO\n');
    rmSync(folder, { recursive: true });
  });

  test('the embedding agent finds an answer that uses other words', async () => {
    await python.evaluate('import embedder as e; e.hf_hub_download(e.MODEL, "onnx/model_quantized.onnx")');
    const folder = mkdtempSync(join(tmpdir(), 'agenthub-texts-'));
    writeFileSync(join(folder, 'cat.txt'), 'Our cat sleeps on the sofa most of the day, and hunts at night.');
    writeFileSync(
      join(folder, 'flat.txt'),
      'The landlord has the stairs swept once a week, at his own expense.',
    );
    const args = ['examples/ask.ts', python.path, 'Who pays for the cleaning?', folder];
    const { stdout } = await promisify(execFile)(process.execPath, args);
    expect(stdout).toMatch(/Who pays for the cleaning\?\n\nflat\.txt \(0\.\d\d\): The landlord/);
    rmSync(folder, { recursive: true });
  });
});
