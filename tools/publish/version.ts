/** The project's version number, which package.json defines and other files repeat. */

/** Returns the text of a file, given its path in the repository. */
export type ReadFile = (path: string) => string;

const MANIFEST_VERSION = /(?<=^ {2}"version": ")[^"]+/gm;
/** Of a Python package, and of the broker that the SDK's extra `server` installs. */
const PYTHON_VERSION = /(?<=^version = "|"agenthub-broker-server==)[^"]+/gm;
/** In the name of a package file or of an image. */
const VERSION_IN_COMMAND = /(?<=agenthub(?:-client)?[-:])\d+\.\d+\.\d+/g;
const CLIENT_DEPENDENCY = /(?<="agenthub-client": "\^)[^"]+/g;

/** The files that hold the version, each with a pattern that matches only the version. */
export const VERSION_PATTERNS: Readonly<Record<string, RegExp>> = {
  'package.json': MANIFEST_VERSION,
  'package-lock.json': /(?<="name": "agenthub(?:-operator)?",\n +"version": ")[^"]+/g,
  'operator/package.json': MANIFEST_VERSION,
  'operator/config.ts': /(?<='agenthub:)[^']+/g,
  'packages/client/package.json': MANIFEST_VERSION,
  'src/client/base/version.ts': /(?<=SDK_VERSION: string = ')[^']+/g,
  'packages/python/pyproject.toml': PYTHON_VERSION,
  'packages/server/pyproject.toml': PYTHON_VERSION,
  'charts/agenthub/Chart.yaml': /(?<=^(?:version|appVersion): ).+/gm,
  'README.md': VERSION_IN_COMMAND,
  'docs/operating/kubernetes.md': VERSION_IN_COMMAND,
  'docs/reference/operator.md': /(?<=name: agenthub, version: )[^,]+/g,
  'docs/guides/chat.md': CLIENT_DEPENDENCY,
  'examples/nextjs/agenthub.patch': CLIENT_DEPENDENCY,
};

/** Excludes pre-releases, which Python spells differently from npm and Helm. */
const RELEASE_VERSION = /^(0|[1-9]\d*)\.(0|[1-9]\d*)\.(0|[1-9]\d*)$/;
const RELEASES = 'tools/releases/releases.txt';

/** The reasons why the files can't be released under a git tag. */
export function tagProblems(tag: string, read: ReadFile): string[] {
  if (!tag.startsWith('v')) return [`the tag "${tag}" must start with "v", as in v1.2.3`];
  const version = tag.slice(1);
  const problems = newVersionProblems(version, read);
  return problems.length > 0 ? problems : mismatches(version, read);
}

/** The reasons why a new release can't have this version. */
export function newVersionProblems(version: string, read: ReadFile): string[] {
  if (!RELEASE_VERSION.test(version))
    return [`the version "${version}" must have the form 1.2.3; pre-releases are not supported`];
  const releases = read(RELEASES).split('\n');
  if (releases.some((line) => line.startsWith(`${version} `)))
    return [`version ${version} is already released, according to ${RELEASES}`];
  return [];
}

/** One message for each file that holds another version, or none. */
export function mismatches(version: string, read: ReadFile): string[] {
  return Object.entries(VERSION_PATTERNS).flatMap(([path, pattern]) => {
    const found = read(path).match(pattern);
    if (found === null) return [`${path} has no version; update its pattern in tools/publish/version.ts`];
    const other = found.find((each) => each !== version);
    return other === undefined ? [] : [`${path} has version ${other}, not ${version}`];
  });
}

/** The text of each file with its version replaced, by path. */
export function withVersion(version: string, read: ReadFile): Map<string, string> {
  return new Map(
    Object.entries(VERSION_PATTERNS).map(([path, pattern]) => [path, read(path).replace(pattern, version)]),
  );
}
