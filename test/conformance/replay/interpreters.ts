import { join } from 'node:path';
import { buildGoProgram } from '../../support/clients/go-build.ts';
import { preparePython } from '../../support/clients/python.ts';
import type { Command } from '../sdk/driver.ts';
import type { Dialect } from './generator.ts';

const HERE = import.meta.dirname;

/** A worker that runs programs with one SDK and one kind of concurrency. */
export interface Interpreter extends Dialect {
  /** Build output goes into `dir`. */
  prepare(dir: string): Promise<Command>;
}

export const INTERPRETERS = {
  TypeScript: {
    needsKeys: false,
    canCancel: true,
    prepare: () => Promise.resolve({ program: process.execPath, args: [join(HERE, 'typescript/main.ts')] }),
  },
  'Python with asyncio': { needsKeys: false, canCancel: true, prepare: () => python('with_asyncio.py') },
  'Python with threads': { needsKeys: true, canCancel: false, prepare: () => python('with_threads.py') },
  Go: {
    needsKeys: true,
    canCancel: true,
    async prepare(dir) {
      const program = join(dir, 'interpreter');
      await buildGoProgram(join(HERE, 'go/main.go'), program);
      return { program, args: [] };
    },
  },
} satisfies Record<string, Interpreter>;

async function python(file: string): Promise<Command> {
  const { path, env } = await preparePython();
  return { program: path, args: ['-Bu', join(HERE, 'python', file)], env: { PYTHONPATH: env['PYTHONPATH'] } };
}
