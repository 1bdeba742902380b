import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import {
  Application,
  Comment,
  type Context,
  Converter,
  type Reflection,
  LiteralType,
  OptionDefaults,
  ReflectionKind,
  UnionType,
  type TypeDocOptions,
} from 'typedoc';
import type { PluginOptions } from 'typedoc-plugin-markdown';
import { ROOT } from './paths.ts';

/** Shows the values of a type such as `keyof typeof PRIORITIES`, whose constant is not exported. */
function listStringValues(context: Context, alias: Reflection): void {
  const symbol = context.getSymbolFromReflection(alias);
  if (symbol === undefined || !alias.isDeclaration() || !alias.kindOf(ReflectionKind.TypeAlias)) return;
  const type = context.programs[0]!.getTypeChecker().getDeclaredTypeOfSymbol(symbol);
  if (type.isUnion() && type.types.every((member) => member.isStringLiteral())) {
    alias.type = new UnionType(type.types.map(({ value }) => new LiteralType(value)));
  }
}

/** Writes a Markdown page for each entry point of the client package, and one for each export. */
export async function writeTypeScriptApi(out: string): Promise<void> {
  const options: TypeDocOptions & PluginOptions = {
    name: 'TypeScript API',
    entryPoints: globSync(join(ROOT, 'src/client/{,*/}index.ts')),
    tsconfig: join(ROOT, 'packages/client/tsconfig.json'),
    plugin: [import.meta.resolve('typedoc-plugin-markdown')],
    out,
    entryFileName: 'index',
    readme: 'none',
    logLevel: 'Warn',
    // `make check` checks the types, with the project's TypeScript.
    skipErrorChecking: true,
    blockTags: [...OptionDefaults.blockTags, '@generated'],
    excludeTags: [...OptionDefaults.excludeTags, '@generated'],
    disableSources: true,
    excludeExternals: true,
    excludeInternal: true,
    excludeProtected: true,
    hidePageHeader: true,
    useCodeBlocks: true,
    useHTMLEncodedBrackets: true,
    sanitizeComments: true,
    expandObjects: true,
    indexFormat: 'table',
    parametersFormat: 'table',
    enumMembersFormat: 'table',
    typeDeclarationFormat: 'table',
    pageTitleTemplates: { member: '{name}' },
  };
  const typedoc = await Application.bootstrapWithPlugins(options);
  typedoc.converter.on(Converter.EVENT_RESOLVE, listStringValues);
  const project = await typedoc.convert();
  if (project !== undefined) {
    for (const entry of project.children ?? []) {
      // TypeDoc reads the comment at the top of a file only if the comment has a tag.
      const source = readFileSync(
        join(ROOT, 'src/client', entry.name === 'index' ? '' : entry.name, 'index.ts'),
        'utf8',
      );
      const text =
        /^\/\*\*(.*?)\*\//s
          .exec(source)?.[1]
          ?.replace(/^ \* ?/gm, '')
          .trim() ?? '';
      entry.comment ??= new Comment([{ kind: 'text', text }]);
      entry.name = entry.name === 'index' ? 'agenthub-client' : `agenthub-client/${entry.name}`;
    }
    project.groups?.[0]?.children.sort((a, b) => a.name.localeCompare(b.name));
    await typedoc.generateOutputs(project);
  }
  if (project === undefined || typedoc.logger.hasErrors())
    throw new Error('TypeDoc has failed: see its errors above.');
}
