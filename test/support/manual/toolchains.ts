import { execFile } from 'node:child_process';
import { symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { preparePython } from '../clients/python.ts';
import type { Language } from './examples.ts';

const run = promisify(execFile);
const ROOT = join(import.meta.dirname, '../../..');
const GO_MODULE = join(ROOT, 'packages/go');

/** The line that a launcher prints after each program. */
export const SEPARATOR = '-- end of example --';

export type Command = readonly [file: string, ...args: string[]];

/** Builds the examples of one language in a temporary folder. */
export interface Toolchain {
  /** Adds the imports that the manual leaves to the reader. */
  complete?(program: string): string;
  /**
   * Returns a launcher: a command whose arguments are indexes of `programs`, and which runs those programs one after
   * another. One process for all programs saves a start, or in Go a link, for each of them.
   */
  build(folder: string, programs: readonly string[]): Promise<Command>;
  /** Returns the command that runs a test file. */
  test(folder: string, code: string): Promise<Command>;
}

const typescript: Toolchain = {
  async build(folder, programs) {
    programs.forEach((program, index) => write(folder, `${index}.mts`, withLocalSdk(program)));
    symlinkSync(join(ROOT, 'node_modules'), join(folder, 'node_modules'));
    const project = {
      extends: join(ROOT, 'tsconfig.json'),
      compilerOptions: {
        typeRoots: [join(ROOT, 'node_modules/@types')],
        rewriteRelativeImportExtensions: false,
      },
      // The checks of inferred handler types share this run of the compiler.
      include: ['.', join(ROOT, 'test/support/handler-types/main.ts')],
    };
    write(folder, 'tsconfig.json', JSON.stringify(project));
    await compile([join(ROOT, 'node_modules/.bin/tsc'), '-p', folder]);
    const launcher = `
      for (const index of process.argv.slice(2)) {
        await import(\`./\${index}.mts\`);
        console.log('${SEPARATOR}');
      }`;
    return [process.execPath, write(folder, 'launcher.mjs', launcher)];
  },
  test: (folder, code) =>
    Promise.resolve([process.execPath, '--test', write(folder, 'agents.test.mts', withLocalSdk(code))]),
};

const python: Toolchain = {
  async build(folder, programs) {
    programs.forEach((program, index) => write(folder, `${index}.py`, program));
    const launcher = [
      'import runpy, sys',
      'for index in sys.argv[1:]:',
      `    runpy.run_path(f"${folder}/{index}.py", run_name="__main__")`,
      `    print("${SEPARATOR}")`,
    ];
    return [(await preparePython()).path, '-c', launcher.join('\n')];
  },
  async test(folder, code) {
    return [(await preparePython()).path, '-m', 'pytest', '--quiet', write(folder, 'test_agents.py', code)];
  },
};

const GO_IMPORTS = ['bytes', 'errors', 'fmt', 'io', 'log/slog', 'os', 'strings', 'sync/atomic', 'time'];

const go: Toolchain = {
  complete(program) {
    const used = GO_IMPORTS.filter(
      (path) =>
        !program.includes(`"${path}"\n`) && new RegExp(`\\b${path.split('/').at(-1)}\\.[A-Z]`).test(program),
    );
    return program.replace('import (\n', `$&${used.map((path) => `"${path}"\n`).join('')}`);
  },
  async build(folder, programs) {
    const launcher = `package main
      import ("fmt"; "os"; ${programs.map((_, index) => `"agenthub/manual/p${index}"`).join('; ')})
      func main() {
        programs := map[string]func(){${programs.map((_, index) => `"${index}": p${index}.Main`).join(', ')}}
        for _, index := range os.Args[1:] {
          programs[index]()
          fmt.Println("${SEPARATOR}")
        }
      }`;
    // An overlay makes each program a package of the SDK's module, without writing to the repository.
    const files = { [join(GO_MODULE, 'manual/main.go')]: write(folder, 'launcher.go', launcher) };
    programs.forEach((program, index) => {
      const library = program
        .replace('package main', `package p${index}`)
        .replace('func main()', 'func Main()');
      files[join(GO_MODULE, `manual/p${index}/main.go`)] = write(folder, `${index}.go`, library);
    });
    const overlay = write(folder, 'overlay.json', JSON.stringify({ Replace: files }));
    const binary = join(folder, 'launcher');
    await compile(['go', '-C', GO_MODULE, 'build', '-overlay', overlay, '-o', binary, './manual']);
    return [binary];
  },
  test: (folder, code) =>
    Promise.resolve(['go', '-C', GO_MODULE, 'test', write(folder, 'agents_test.go', code)]),
};

export const TOOLCHAINS: Readonly<Record<Language, Toolchain>> = { ts: typescript, python, go };

function withLocalSdk(code: string): string {
  return code.replaceAll(/agenthub\/client(\/[\w-]+)?/g, (_, subpath = '') =>
    join(ROOT, 'src/client', subpath, 'index.ts'),
  );
}

function write(folder: string, name: string, text: string): string {
  writeFileSync(join(folder, name), text);
  return join(folder, name);
}

/** Rejects with the compiler's messages, which tsc prints to standard output. */
async function compile([file, ...args]: Command): Promise<void> {
  await run(file, args).catch(({ message, stdout }: Error & { stdout: string }) => {
    throw new Error(message + stdout);
  });
}
