import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type * as Sdk from '../../src/client/index.ts';

/** A source tree of AgentHub with its dependencies: this checkout, or a release that `make releases` has extracted. */
export class Version {
  readonly name: string;
  private readonly root: string;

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

  /** Connects with this version's TypeScript SDK. The types are today's, so use only what every release has. */
  async connect(address: string, agent: string): Promise<Sdk.Hub> {
    const { connect } = (await import(this.sdk)) as typeof Sdk;
    return connect({ address, agent, logger: false });
  }
}

/** This checkout. */
export const CURRENT = new Version('this checkout', join(import.meta.dirname, '../..'));

/** Every release in tools/releases/releases.txt. */
export const RELEASES: readonly Version[] = Array.from(
  CURRENT.read('tools/releases/releases.txt').match(/^\d\S*/gm) ?? [],
  (version) => new Version(`release ${version}`, CURRENT.path(`.tools/releases/${version}`)),
);

/** Both ways to combine the SDK and the broker of a release and of this checkout. */
export function mixedVersions(release: Version): { sdk: Version; broker: Version }[] {
  return [
    { sdk: release, broker: CURRENT },
    { sdk: CURRENT, broker: release },
  ];
}
