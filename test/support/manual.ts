const IMPORT = /^import .*\n/gm;

/** Joins the examples of docs/reference/typescript.md into one program. The first connects; each of the others gets its own scope. */
export function manualProgram([connection = '', ...examples]: readonly string[]): string {
  const imports = new Set(examples.flatMap((example) => example.match(IMPORT) ?? []));
  const scopes = examples.map((example) => `{\n${example.replace(IMPORT, '')}}\n`);
  return [...imports, connection, ...scopes].join('');
}
