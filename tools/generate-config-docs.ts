import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describeConfig, FILE_ENV, FILE_FLAG } from '../src/config/keys.ts';
import type { ConfigSection } from '../src/config/keys.ts';

const INTRODUCTION = `# Configuration

<!-- Written by tools/generate-config-docs.ts from src/config/schema.ts; make generate writes it again. -->

All settings are optional. Flags override environment variables, which override the configuration file (YAML or JSON, named
by \`--${FILE_FLAG}\` or \`${FILE_ENV}\`). \`agenthub config show\` prints every value and where it comes from. Unknown keys
and flags are refused. An unknown \`AGENTHUB_*\` variable stops a broker, but not a client command.

\`\`\`yaml
grpc:
  host: 0.0.0.0
auth:
  tokensFile: /etc/agenthub/tokens
data:
  dir: /var/lib/agenthub
\`\`\`

| value | spellings |
|---|---|
| duration | \`500ms\`, \`30s\`, \`2 min\`, \`1h30m\`, \`7d\`, \`1w\`; a number alone is milliseconds |
| size | binary: \`64KiB\`, \`4Mi\`, \`0.7GiB\`; decimal, as in Kubernetes: \`10MB\`, \`512M\`; a number alone is bytes |
| number | \`100000\` or \`100_000\`; \`100.000\` and \`100,000\` are refused, also before a unit, except for seconds such as \`1.250s\` |
| path | absolute, or relative to the current folder; \`~/\` is the home folder, and variables such as \`$HOME\` are not expanded |
| mailbox or glob | as in \`type:gpt-*\`; quotation marks that would be part of the name are refused, so write \`?\` for one that belongs to it |
| list | a YAML list, or items separated by commas |
| one of several words | in any case; log levels also as \`trace\` (debug), \`warning\`, \`critical\` or \`fatal\` (error) |

The configuration file and the files under \`auth\`, \`jwt\`, \`tls\` and \`delivery\` must be UTF-8, with or without a byte order
mark, and may have LF, CRLF or CR line ends. YAML files may use merge keys (\`<<\`); the top-level keys \`$schema\` and \`x-*\` are
ignored, as is white space around the value of a variable.`;

function sectionText({ name, description, keys }: ConfigSection): string {
  const rows = keys.map(({ key, default: value, description, kind, env, flags }) => {
    const names = [...flags.map((flag) => `--${flag}`), ...env].map(code).join('<br>');
    return `| ${code(key)} | ${value === '' ? 'unset' : code(value)} | ${description} | ${kind.accepts} | ${names} |`;
  });
  return [
    `## ${name === '' ? 'General' : code(name)}`,
    description,
    ['| key | default | meaning | accepts | flags and variables |', '|---|---|---|---|---|', ...rows].join(
      '\n',
    ),
  ].join('\n\n');
}

function code(text: string): string {
  return `\`${text}\``;
}

const folder = join(process.argv[2] ?? '.', 'docs/reference');
const parts = [INTRODUCTION, ...describeConfig().map(sectionText)];
await mkdir(folder, { recursive: true });
await writeFile(join(folder, 'configuration.md'), `${parts.join('\n\n')}\n`);
