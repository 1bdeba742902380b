import type { LoadedConfig } from '../../config/load.ts';
import { Cli } from '../cli.ts';

/** How long a configuration is reused. A long benchmark still sees a token that has changed in the file. */
const REUSE_MS = 10_000;

/**
 * A {@link Cli} for one command with many connections. Each connection loads the configuration up to three times, which
 * would take far longer than connecting.
 */
export class CachingCli extends Cli {
  private loaded: LoadedConfig | undefined;
  private loadedAt = 0;

  override load(...args: Parameters<Cli['load']>): LoadedConfig {
    const now = this.clock.elapsed();
    if (this.loaded === undefined || now - this.loadedAt > REUSE_MS) {
      this.loaded = super.load(...args);
      this.loadedAt = now;
    }
    return this.loaded;
  }
}
