import { mkdtempSync, readdirSync, readFileSync, rmdirSync } from 'node:fs';
import { join } from 'node:path';

const ENTER =
  'mkdir "$0/$$" && echo "$1" >"$0/$$/memory.limit_in_bytes" && echo $$ >"$0/$$/cgroup.procs" && shift && exec "$@"';

/** Gives processes a memory limit as a container does, in cgroups below that of the test. Needs root and cgroup v1. */
export class MemoryCap implements Disposable {
  /** Put this before a command. Each process gets a limit of its own. */
  readonly prefix: readonly string[];
  readonly #group: string;

  constructor(bytes: number) {
    const own = /^\d+:memory:(.*)$/m.exec(readFileSync('/proc/self/cgroup', 'utf8'))?.[1];
    if (own === undefined) throw new Error('a memory cap needs the memory controller of cgroup v1');
    this.#group = mkdtempSync(join('/sys/fs/cgroup/memory', own, 'agenthub-'));
    this.prefix = ['sh', '-c', ENTER, this.#group, `${bytes}`];
  }

  /** The processes must have ended. */
  [Symbol.dispose](): void {
    for (const entry of readdirSync(this.#group, { withFileTypes: true }))
      if (entry.isDirectory()) rmdirSync(join(this.#group, entry.name));
    rmdirSync(this.#group);
  }
}
