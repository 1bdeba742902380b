import type { ShardState } from '../../../core/shard/state.ts';
import type { Environment } from '../base/environment.ts';
import type { Lifecycle } from '../base/lifecycle.ts';
import type { LogGroup } from '../log/log-group.ts';
import type { ContentCache } from './content-cache.ts';
import { Offloader } from './offloader.ts';
import { PackReader } from './pack-reader.ts';
import { PackStore } from './pack-store.ts';
import type { SealedStore } from './sealed-store.ts';
import { Sealer } from './sealer.ts';
import { TaskContents } from './task-contents.ts';

/** Options of {@link OffloadGroup}. */
export interface OffloadGroupOptions extends Environment {
  /** Shared by all owners of a broker. */
  readonly cache: ContentCache;
  /** Shared by all owners of a broker. */
  readonly sealedStore: SealedStore;
}

/** Moves payloads and events from memory into packs and sealed parts, and reads them back. */
export class OffloadGroup implements Lifecycle {
  readonly packReader: PackReader;
  readonly packStore: PackStore;
  readonly contents: TaskContents;
  readonly sealer: Sealer;
  readonly offloader: Offloader;

  constructor(options: OffloadGroupOptions, state: ShardState, { logWriter, readBarrier }: LogGroup) {
    const packReader = new PackReader(options);
    const packStore = new PackStore({ ...options, state, logWriter, packReader });
    this.packReader = packReader;
    this.packStore = packStore;
    const contents = (this.contents = new TaskContents(state, packReader, options.sealedStore));
    const sealer = (this.sealer = new Sealer({ ...options, state, logWriter, readBarrier, contents }));
    this.offloader = new Offloader({
      ...options,
      state,
      logWriter,
      readBarrier,
      packStore,
      packReader,
      sealer,
    });
  }

  serve(): void {
    this.sealer.open();
    this.offloader.open();
  }

  housekeep(): void {
    this.offloader.housekeep();
  }

  leave(): void {
    this.sealer.close();
    this.offloader.close();
  }
}
