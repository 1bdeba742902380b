import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type * as Sdk from '../../src/client/index.ts';
import { IS_FULL_FORM } from '../suites.ts';

/** A source tree of AgentHub with its dependencies: this checkout, or a release that `make releases` has extracted. */
export class Version {
  readonly name: string;
  private readonly root: string;
  private imported: Promise<typeof Sdk> | undefined;

  constructor(name: string, root: string) {
    this.name = name;
    this.root = root;
  }

  /** The absolute path of a file in this tree. */
  path(file = '.'): string {
    if (!existsSync(this.root)) throw new Error(`${this.name} is not installed; run: make releases`);
    return join(this.root, file);
  }

  /** The text of a file in this tree. */
  read(file: string): string {
    return readFileSync(this.path(file), 'utf8');
  }

  /** The entry point of the command line. */
  get cli(): string {
    return this.path('src/cli/main.ts');
  }

  /** The entry point of the TypeScript SDK. */
  get sdk(): string {
    return this.path('src/client/index.ts');
  }

  /** Loads this version's TypeScript SDK. The types are today's, so use only what the version has. */
  importSdk(): Promise<typeof Sdk> {
    // Jest refuses an import after any test has ended and before the next begins, even in a concurrent test.
    return (this.imported ??= import(this.sdk) as Promise<typeof Sdk>);
  }

  /** Connects with this version's TypeScript SDK. */
  async connect(address: string, agent: string): Promise<Sdk.Hub> {
    return (await this.importSdk()).connect({ address, agent, logger: false });
  }
}

/** A line of tools/releases/releases.txt. */
export class Release extends Version {
  /** Such as `0.2.0`. The release's own `package.json` may have another version. */
  readonly version: string;
  /** The highest feature level that its brokers support. */
  readonly level: number;

  constructor(line: string) {
    const [version = '', , level] = line.split(' ');
    super(`release ${version}`, CURRENT.path(`.tools/releases/${version}`));
    this.version = version;
    this.level = Number(level);
  }

  /** Whether this release has that version, or a later one. */
  isAtLeast(version: string): boolean {
    return this.version.localeCompare(version, 'en', { numeric: true }) >= 0;
  }
}

/** This checkout. */
export const CURRENT = new Version('this checkout', join(import.meta.dirname, '../..'));

/** Every release in tools/releases/releases.txt. */
export const RELEASES: readonly Release[] = Array.from(
  CURRENT.read('tools/releases/releases.txt').match(/^\d.*/gm) ?? [],
  (line) => new Release(line),
);

/** The newest release. */
export const LAST_RELEASE = RELEASES.at(-1)!;

/** All releases before the newest one. */
export const OLDER_RELEASES = RELEASES.slice(0, -1);

/**
 * The releases whose journals or other data a test opens: the last one in CI, and all from `minLevel` on in `make e2e`. So the
 * test's file belongs in `TWO_FORMS`. Only {@link LAST_RELEASE} runs beside this checkout.
 */
export function testedReleases(minLevel: number): readonly Release[] {
  return IS_FULL_FORM ? RELEASES.filter(({ level }) => level >= minLevel) : [LAST_RELEASE];
}

/** The releases that have streams, the history and the other features of level 3. */
export const LEVEL_3_RELEASES = RELEASES.filter(({ level }) => level >= 3);

/** The release whose SDKs begin every journal with replay version 1. */
export const REPLAY_1_RELEASE = RELEASES.find(({ level }) => level === 4)!;

/** The last release whose managed NATS has no password for its routes. */
export const OPEN_ROUTES_RELEASE = RELEASES.find(({ version }) => version === '0.8.0')!;

/** Both ways to combine the SDK and the broker of the last release and of this checkout. */
export const MIXED_VERSIONS: readonly { sdk: Version; broker: Version }[] = [
  { sdk: LAST_RELEASE, broker: CURRENT },
  { sdk: CURRENT, broker: LAST_RELEASE },
];

/** Applies the changelog's upgrade step to a program of a release, if the program is to run with this checkout's SDK. */
export function programFor(sdk: Version, source: string): string {
  return sdk === CURRENT ? source.replaceAll(/defaults(="0\.\d"|: '0\.\d'),? ?/g, '') : source;
}
